// How the commands write a number of bytes for people. JSON has the exact number.
#pragma once

#include <string>

namespace plumeria::cli {

// "512 B", "1.5 GiB"
std::string short_bytes(double bytes);

}  // namespace plumeria::cli

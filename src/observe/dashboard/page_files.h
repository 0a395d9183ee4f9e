// The contents of the files in page/, which CMake puts into the program.
#pragma once

namespace plumeria::cli::page {

extern const char index_html[], page_css[], page_js[], icon_svg[];

}  // namespace plumeria::cli::page

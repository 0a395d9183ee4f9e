// The contents of the files in page/, which CMake puts into the program.
#pragma once

namespace plumeria::observe::page {

extern const char index_html[], page_css[], page_js[], icon_svg[];

}  // namespace plumeria::observe::page

// What the dashboard's HTTP server answers: the page, the files that it loads, and state.json,
// which it fetches every second. The page comes with the present state, so it is complete at once.
//
// Any user chooses the names of files, and must not get code into an administrator's browser by
// them. The state reaches the browser only as JSON, the page's script makes only text nodes of it,
// and the content security policy forbids inline scripts, other origins, and any conversion of a
// string to markup.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/os/http/http_server.h"

namespace plumeria::daemon {

os::HttpOptions dashboard_http_options(std::string address);

// `state` returns Overview::to_json_text(), or nothing if that is not to be had now. The response
// then has status 503. The site is at /SECRET/, and without the names of files and commands at /.
os::HttpResponse dashboard_response(
    std::string_view path, std::string_view secret,
    const std::function<std::optional<std::string>(bool with_names)>& state);

}  // namespace plumeria::daemon

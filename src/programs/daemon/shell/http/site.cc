#include "programs/daemon/shell/http/site.h"

#include <absl/strings/str_replace.h>

#include "programs/observe/dashboard/page_files.h"

namespace plumeria::daemon {
namespace {

using os::HttpResponse;

constexpr const char* content_security_policy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'";

// Takes the same time wherever the two differ.
bool begins_with_secret(std::string_view text, std::string_view secret) {
  if (text.size() < secret.size()) return false;
  int difference = 0;
  for (std::size_t i = 0; i < secret.size(); ++i) difference |= text[i] ^ secret[i];
  return difference == 0;
}

}  // namespace

os::HttpOptions dashboard_http_options(std::string address) {
  return {.address = std::move(address),
          .headers = {{"Content-Security-Policy", content_security_policy},
                      {"Cross-Origin-Resource-Policy", "same-origin"},
                      {"Referrer-Policy", "no-referrer"}},
          .checks_host = true};
}

HttpResponse dashboard_response(
    std::string_view path, std::string_view secret,
    const std::function<std::optional<std::string>(bool with_names)>& state) {
  const bool has_secret = path.starts_with('/') && begins_with_secret(path.substr(1), secret);
  if (has_secret) path.remove_prefix(1 + secret.size());
  constexpr unsigned ok = HttpResponse::ok;
  if (path == "/page.css") return {ok, observe::page::page_css, "text/css; charset=utf-8"};
  if (path == "/page.js") return {ok, observe::page::page_js, "text/javascript; charset=utf-8"};
  if (path == "/icon.svg") return {ok, observe::page::icon_svg, "image/svg+xml"};
  if (path != "/" && path != "/state.json") {
    return {HttpResponse::not_found,
            "The page is at the address that `plumeria dashboard` has printed at its last start, "
            "and without names of files at /.\n"};
  }
  std::optional<std::string> text = state(has_secret);
  if (!text) return {HttpResponse::unavailable, "The dashboard does not answer.\n"};
  if (path == "/state.json") return {ok, *std::move(text), "application/json"};
  return {ok, absl::StrReplaceAll(observe::page::index_html, {{"{{state}}", *text}}),
          "text/html; charset=utf-8"};
}

}  // namespace plumeria::daemon

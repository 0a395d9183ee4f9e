// For tests: lock servers whose answers a function makes up. The first is called "coordinator".
#pragma once

#include <functional>
#include <string>
#include <utility>

#include "programs/admin/inquiry.h"
#include "programs/admin/message.h"

namespace plumeria::observe {

class ScriptedInquiry final : public admin::Inquiry {
 public:
  using Script = std::function<std::string(const std::string& address, const admin::Request&)>;
  explicit ScriptedInquiry(Script script) : script_(std::move(script)) {}

  std::string store() const override { return "store"; }
  Result<admin::Whereabouts> find_coordinator() override {
    return admin::Whereabouts{"coordinator"};
  }
  Result<std::string> exchange(const std::string& address, admin::Request request,
                               Duration) override {
    return script_(address, request);
  }
  TimePoint now() const override { return now_; }
  void pause(Duration) override { now_ += 1h; }

 private:
  const Script script_;
  TimePoint now_{};
};

}  // namespace plumeria::observe

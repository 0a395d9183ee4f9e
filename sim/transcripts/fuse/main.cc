// Each file testdata/CLASS/NAME.txt is the test CLASS.NAME. The players list their commands.
//
//   fuse_transcript_test --rewrite   writes the files anew; review the difference
#include <gtest/gtest.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "node/fuse/page_size.h"
#include "sim/transcripts/fuse/player.h"
#include "sim/transcripts/transcript.h"

const std::uint64_t plumeria::fuse::page_size = 4096;

namespace plumeria::fuse_test {
namespace {

using MakePlayer = std::unique_ptr<Player> (*)(const Command&);

class TranscriptTest : public testing::Test {
 public:
  TranscriptTest(std::string path, MakePlayer make) : path_(std::move(path)), make_(make) {}

  void TestBody() override {
    transcript::play_file(path_, [this](const std::string& line) { return play(Command(line)); });
  }

 private:
  std::string play(const Command& command) {
    if (command.word(0) == "new") {
      player_ = make_(command);
      return "";
    }
    if (player_ == nullptr) throw std::invalid_argument("a transcript begins with `new`");
    const std::string output = player_->play(command);
    return output.empty() ? "" : "-> " + output + "\n";
  }

  const std::string path_;
  const MakePlayer make_;
  std::unique_ptr<Player> player_;
};

void register_transcripts(const char* directory, MakePlayer make) {
  namespace files = std::filesystem;
  const std::set<files::path> paths(
      files::directory_iterator(files::path(PLUMERIA_FUSE_TESTDATA) / directory), {});
  for (const files::path& path : paths) {
    testing::RegisterTest(directory, path.stem().c_str(), nullptr, nullptr, path.c_str(), 1,
                          [path, make] { return new TranscriptTest(path, make); });
  }
}

void register_all() {
  register_transcripts("dentry_table", play_dentry_table);
  register_transcripts("open_handles", play_open_handles);
  register_transcripts("page_gate", play_page_gate);
  register_transcripts("replies_in_flight", play_replies_in_flight);
  register_transcripts("size_belief", play_size_belief);
}

}  // namespace
}  // namespace plumeria::fuse_test

int main(int argc, char** argv) {
  testing::InitGoogleTest(&argc, argv);
  plumeria::transcript::rewrites = std::count(argv, argv + argc, std::string_view("--rewrite")) > 0;
  plumeria::fuse_test::register_all();
  return RUN_ALL_TESTS();
}

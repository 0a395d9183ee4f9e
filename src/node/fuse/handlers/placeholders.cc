#include "node/fuse/handlers/placeholders.h"

#include <sys/stat.h>

#include <cerrno>

namespace plumeria::fuse {

void Placeholders::reply(const Request& request, std::string_view name,
                         const fs::Attributes& file) {
  const fs::Dentry dentry{request.inode, name};
  cache_.dentries.replied(request, dentry, nullptr, /*is_covered=*/false);
  fuse_entry_out entry = encode_entry(file, {});
  entry.nodeid = raw(Reloader::private_directory) + ++kernel_.statistics.placeholders;
  if (replies_.with(request, entry) != 0) return;
  by_node_[fs::InodeNumber{entry.nodeid}] = {Name(dentry), file,
                                             kernel_.names.last_parent(file.inode)};
}

std::optional<fs::InodeNumber> Placeholders::named_by(const Request& request,
                                                      Arguments arguments) const {
  if (by_node_.empty() || request.opcode == FUSE_STATFS) return {};
  const fs::InodeNumber node = request.opcode == FUSE_LINK
                                   ? fs::InodeNumber{arguments.get<fuse_link_in>().oldnodeid}
                                   : request.inode;
  return by_node_.contains(node) ? std::optional(node) : std::nullopt;
}

// A directory, a fifo or a socket could be used after a check of its permissions, without a further
// request. So their attributes are refused too.
Task<void> Placeholders::answer(Request request, fs::InodeNumber node) {
  const Placeholder placeholder = by_node_.at(node);
  const fs::Attributes& file = placeholder.file;
  const bool is_getattr = request.opcode == FUSE_GETATTR || request.opcode == opcode_statx;
  Result<std::string> target = fail(Errc::stale);
  if (request.opcode == FUSE_READLINK) target = co_await operations_.readlink(file.inode);
  if (target || (is_getattr && (S_ISREG(file.mode) || S_ISLNK(file.mode)))) {
    // A placeholder does not keep its file from being freed.
    const auto found = co_await operations_.getattr(file.inode);
    if (found && found->value.generation == file.generation) {
      if (!target) co_return reply_attributes(request, found->value, {});
      replies_.send(request, target->data(), target->size());
      co_return;
    }
  }
  co_await cache_.dentries.prepare_restart(request, placeholder.name, file.inode,
                                           placeholder.former_parent);
  replies_.failed(request, ESTALE);
}

void Placeholders::save(SavedSession& saved) const {
  saved.placeholders_given = kernel_.statistics.placeholders;
  for (const auto& [node, one] : by_node_) {
    const SavedLink link{one.name.parent, one.name.text, one.file.inode};
    saved.placeholders.push_back(
        {node, one.former_parent, link, one.file.generation, one.file.mode});
  }
}

void Placeholders::restore(const SavedSession& saved) {
  kernel_.statistics.placeholders = saved.placeholders_given;
  for (const SavedPlaceholder& one : saved.placeholders) {
    const fs::Attributes file{
        .inode = one.link.inode, .generation = one.generation, .mode = one.mode};
    by_node_[one.node] = {Name(one.link.dentry()), file, one.former_parent};
  }
}

}  // namespace plumeria::fuse

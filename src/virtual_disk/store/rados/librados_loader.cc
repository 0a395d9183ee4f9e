// The stand-ins are what a linker makes for a shared library: a function is a jump through a
// pointer, and an object is a copy. Ceph's C interface and dlsym() alone would not do, because that
// interface cannot map extents, list clones, or write without copying.
//
// librados_symbols.inc, which list_symbols.cmake makes, has a line for each symbol.
#include "virtual_disk/store/rados/librados_loader.h"

#include <absl/strings/str_cat.h>
#include <dlfcn.h>

#include <cstddef>
#include <cstring>

// The jumps must not change a register that can hold an argument.
#if defined(__x86_64__)
#define JUMP_THROUGH(pointer) "endbr64\n jmp *" pointer "(%rip)\n"
#elif defined(__aarch64__)
#define JUMP_THROUGH(pointer) \
  "bti c\n adrp x16, " pointer "\n ldr x16, [x16, :lo12:" pointer "]\n br x16\n"
#endif

// All are hidden, so that librados itself never calls a stand-in.
#define LIBRADOS_FUNCTION(name)                                                           \
  [[gnu::visibility("hidden")]] void* place_of_##name asm("pointer_to_" #name) = nullptr; \
  asm(".pushsection .text\n .balign 16\n .globl " #name "\n .hidden " #name               \
      "\n"                                                                                \
      ".type " #name ", %function\n" #name ":\n" JUMP_THROUGH("pointer_to_" #name) ".popsection");
#define LIBRADOS_OBJECT(name, size) \
  alignas(std::max_align_t) [[gnu::visibility("hidden")]] char place_of_##name[size] asm(#name);
#include <librados_symbols.inc>
#undef LIBRADOS_FUNCTION
#undef LIBRADOS_OBJECT

namespace plumeria::stores {
namespace {

Status unusable_librados() {
  return fail_because(Errc::not_supported,
                      absl::StrCat("a store on a pool needs librados, which cannot be loaded: ",
                                   ::dlerror(), " (install the package librados2)"));
}

struct StandIn {
  const char* name;
  void* place;
  std::size_t object_size;  // 0 for a function
};

Status fill_stand_ins() {
  void* const library = ::dlopen("librados.so.2", RTLD_NOW);
  if (library == nullptr) return unusable_librados();
#define LIBRADOS_FUNCTION(name) {#name, static_cast<void*>(&place_of_##name), 0},
#define LIBRADOS_OBJECT(name, size) {#name, place_of_##name, size},
  for (const StandIn& stand_in : std::initializer_list<StandIn>{
#include <librados_symbols.inc>  // NOLINT(readability-duplicate-include)
       }) {
    void* const found = ::dlsym(library, stand_in.name);
    if (found == nullptr) return unusable_librados();
    if (stand_in.object_size == 0) {
      *static_cast<void**>(stand_in.place) = found;
    } else {
      std::memcpy(stand_in.place, found, stand_in.object_size);
    }
  }
  return {};
}

}  // namespace

Status load_librados() {
  static const Status loaded = fill_stand_ins();
  return loaded;
}

}  // namespace plumeria::stores

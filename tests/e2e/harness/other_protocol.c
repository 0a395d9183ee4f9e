// For LD_PRELOAD: changes the protocol version of each handshake on its way into and out of TLS.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>

typedef int Transfer(void* session, char* bytes, size_t size, size_t* done);

static void flip_version(char* bytes, size_t size) {
  if (size > 8 && memcmp(bytes, "PLUMERIA", 8) == 0) bytes[8] ^= 0x40;
}

int SSL_write_ex(void* session, char* bytes, size_t size, size_t* done) {
  flip_version(bytes, size);
  const int result = ((Transfer*)dlsym(RTLD_NEXT, "SSL_write_ex"))(session, bytes, size, done);
  flip_version(bytes, size);
  return result;
}

int SSL_read_ex(void* session, char* bytes, size_t size, size_t* done) {
  const int result = ((Transfer*)dlsym(RTLD_NEXT, "SSL_read_ex"))(session, bytes, size, done);
  if (result == 1) flip_version(bytes, *done);
  return result;
}

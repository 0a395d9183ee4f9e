// Owning pointers to OpenSSL's keys and certificates, and their decoding from PEM format. Only for
// the sources of this directory.
#pragma once

#include <openssl/err.h>
#include <openssl/pem.h>

#include <memory>
#include <string>

#include "runtime/os/net/certificates.h"

namespace plumeria::os {

template <auto function>
struct Free {
  template <class T>
  void operator()(T* what) const {
    function(what);
  }
};
using Key = std::unique_ptr<EVP_PKEY, Free<::EVP_PKEY_free>>;
using Certificate = std::unique_ptr<X509, Free<::X509_free>>;
using Buffer = std::unique_ptr<BIO, Free<::BIO_free_all>>;

// Returns a read-only BIO over `text`, which must outlive it.
inline Buffer buffer_of(const std::string& text) {
  return Buffer(::BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
}

// Returns the first certificate in `text`, or null.
inline Certificate certificate_in(const std::string& text) {
  Certificate certificate(::PEM_read_bio_X509(buffer_of(text).get(), nullptr, nullptr, nullptr));
  ::ERR_clear_error();
  return certificate;
}

// Returns the first private key in `text`, or null. If the key is encrypted, OpenSSL asks for its
// password on the terminal.
inline Key key_in(const std::string& text) {
  Key key(::PEM_read_bio_PrivateKey(buffer_of(text).get(), nullptr, nullptr, nullptr));
  ::ERR_clear_error();
  return key;
}

// Reads what the certificate says, without verifying it. certificates.h has the rules for its role.
// Its authorities are looked for in the text `issuers`.
CertificateFacts facts_of(X509& certificate, const std::string& issuers = {});
// The text of a file of certificates; empty if it cannot be read.
std::string certificates_at(const std::string& path);

}  // namespace plumeria::os

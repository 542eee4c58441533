// OpenSSL for Swift: its headers, and functions with the prefix `copenssl_` for what OpenSSL
// defines as macros, which Swift cannot import.
#ifndef COPENSSL_SHIM_H
#define COPENSSL_SHIM_H

#include <malloc.h>

#include <openssl/bio.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/opensslv.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#if OPENSSL_VERSION_NUMBER < 0x30000000L
#error "vault-redirector needs OpenSSL 3.0 or newer"
#endif

/// An `ASN1_INTEGER`, `ASN1_TIME` or other `ASN1_STRING`. OpenSSL 4 makes these opaque, and Swift
/// can then name a pointer to one only through such a typedef.
typedef const ASN1_STRING *copenssl_asn1_string;

/// The reason code of a CRL entry (RFC 5280 §5.3.1), or `CRL_REASON_NONE`.
static inline long copenssl_revocation_reason(const X509_REVOKED *entry) {
  if (!X509_REVOKED_get0_extensions(entry)) return CRL_REASON_NONE;
  ASN1_ENUMERATED *value = X509_REVOKED_get_ext_d2i(entry, NID_crl_reason, NULL, NULL);
  long reason = value ? ASN1_ENUMERATED_get(value) : CRL_REASON_NONE;
  ASN1_ENUMERATED_free(value);
  return reason;
}

/// Sets the oldest and the newest TLS version; returns 1 on success.
static inline int copenssl_set_protocol_versions(SSL_CTX *context, int min, int max) {
  return SSL_CTX_set_min_proto_version(context, min) && SSL_CTX_set_max_proto_version(context, max);
}

/// In a new context, this is `MinProtocol` of the system's openssl.cnf; 0 without one.
static inline int copenssl_minimum_version(SSL_CTX *context) {
  return (int)SSL_CTX_get_min_proto_version(context);
}

/// Returns 1 if `Protocol` in the system's openssl.cnf has disabled TLS 1.2 or 1.3.
static inline int copenssl_is_version_disabled(SSL_CTX *context, int version) {
  uint64_t option = version == TLS1_2_VERSION ? SSL_OP_NO_TLSv1_2 : SSL_OP_NO_TLSv1_3;
  return (SSL_CTX_get_options(context) & option) != 0;
}

/// Sets the key exchange groups, separated by colons; returns 1 on success.
static inline int copenssl_set_groups(SSL_CTX *context, const char *list) {
  return (int)SSL_CTX_set1_groups_list(context, list);
}

/// The key exchange group of a finished handshake: OpenSSL's NID, or for a group that has none,
/// IANA's number with `TLSEXT_nid_unknown` added.
static inline int copenssl_negotiated_group(SSL *ssl) { return (int)SSL_get_negotiated_group(ssl); }

/// Connects two sessions by a BIO pair that holds the longest certificate chain; returns 1 on
/// success, and 0 if one of them is null.
static inline int copenssl_join(SSL *client, SSL *server) {
  BIO *near, *far;
  if (!client || !server || !BIO_new_bio_pair(&near, 0, &far, 1 << 18)) return 0;
  SSL_set_bio(client, near, near);
  SSL_set_bio(server, far, far);
  return 1;
}

/// Sets the maximum number of bytes in a sent record; returns 1 on success.
static inline int copenssl_set_send_bytes(SSL_CTX *context, int bytes) {
  return (int)SSL_CTX_set_max_send_fragment(context, bytes);
}

/// Sets the options that are the same for every policy. `configure` in TLSContext.swift and
/// `TLSPolicy` explain them.
static inline void copenssl_set_behaviour(SSL_CTX *context) {
  SSL_CTX_set_options(context, SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION |
                                   SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_CIPHER_SERVER_PREFERENCE |
                                   SSL_OP_PRIORITIZE_CHACHA | SSL_OP_CLEANSE_PLAINTEXT);
  SSL_CTX_set_mode(context, SSL_MODE_NO_AUTO_CHAIN | SSL_MODE_RELEASE_BUFFERS);
  SSL_CTX_set_read_ahead(context, 1);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
}

/// SSL_read_ex(3), without its cost of wiping all 16 KiB of the read buffer when it is released.
///
/// SSL_OP_CLEANSE_PLAINTEXT also wipes each byte as it is read, so a buffer whose records were all
/// read holds no plaintext. From 3.2 on, changing options costs more than it saves.
static inline int copenssl_read(SSL *ssl, void *buffer, size_t capacity, size_t *count) {
  if (OpenSSL_version_num() >= 0x30200000) return SSL_read_ex(ssl, buffer, capacity, count);
  SSL_clear_mode(ssl, SSL_MODE_RELEASE_BUFFERS);
  int result = SSL_read_ex(ssl, buffer, capacity, count);
  SSL_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS);
  // Before 3.0.14, SSL_free_buffers does not notice a partial record itself (CVE-2024-4741).
  if (SSL_has_pending(ssl) || SSL_rstate_string(ssl)[1] == 'B') return result;
  // After a failure, the buffer may hold a record that was decrypted and rejected.
  if (result > 0) SSL_clear_options(ssl, SSL_OP_CLEANSE_PLAINTEXT);
  SSL_free_buffers(ssl);
  SSL_set_options(ssl, SSL_OP_CLEANSE_PLAINTEXT);
  return result;
}

/// Rejects compressed certificates (RFC 8879), which OpenSSL 3.2 and newer accept by default.
/// Nobody could look into them before OpenSSL parses them.
static inline void copenssl_reject_compressed_certificates(SSL_CTX *context) {
  // SSL_OP_NO_RX_CERTIFICATE_COMPRESSION, by its value: the library may be newer than its headers.
  if (OpenSSL_version_num() >= 0x30200000L) SSL_CTX_set_options(context, (uint64_t)1 << 33);
}

/// Sets the maximum size in bytes of the certificates that a peer sends.
static inline void copenssl_set_peer_certificate_bytes(SSL_CTX *context, long bytes) {
  SSL_CTX_set_max_cert_list(context, bytes);
}

/// Frees the names of CAs that the client has sent (RFC 8446 §4.2.4). A server has no use for them
/// once it has chosen its certificate. The session keeps the empty stack.
static inline void copenssl_forget_peer_authorities(SSL *ssl) {
  STACK_OF(X509_NAME) *names = (STACK_OF(X509_NAME) *)SSL_get0_peer_CA_list(ssl);
  while (sk_X509_NAME_num(names) > 0) X509_NAME_free(sk_X509_NAME_pop(names));
}

/// Adds an error to the error queue of this thread. This program's own errors have the library
/// `ERR_LIB_USER`.
static inline void copenssl_raise(int library, int reason) { ERR_raise(library, reason); }

/// An ALPN callback that selects http/1.1. A client that does not offer it gets the alert
/// no_application_protocol (RFC 7301 §3.2).
static inline int copenssl_select_http11(SSL *ssl, const unsigned char **out, unsigned char *length,
                                         const unsigned char *in, unsigned count, void *unused) {
  static const unsigned char ours[] = "\x08http/1.1";
  int result =
      SSL_select_next_proto((unsigned char **)out, length, ours, sizeof ours - 1, in, count);
  return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

/// Prepares the encryption or decryption of a session ticket, with AES-CBC and HMAC-SHA256; returns
/// 1 on success.
static inline int copenssl_prepare_ticket(EVP_CIPHER_CTX *cipher, EVP_MAC_CTX *mac,
                                          const EVP_CIPHER *algorithm, const unsigned char *key,
                                          const unsigned char *mac_key, size_t mac_key_size,
                                          const unsigned char *iv, int encrypt) {
  OSSL_PARAM parameters[] = {
      OSSL_PARAM_construct_octet_string(OSSL_MAC_PARAM_KEY, (void *)mac_key, mac_key_size),
      OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, (char *)"SHA256", 0),
      OSSL_PARAM_construct_end(),
  };
  return EVP_MAC_CTX_set_params(mac, parameters) &&
         EVP_CipherInit_ex(cipher, algorithm, NULL, key, iv, encrypt);
}

/// Decodes base64 that may have white space anywhere; returns the number of bytes, or -1.
static inline int copenssl_decode_base64(unsigned char *out, const unsigned char *in, int count) {
  EVP_ENCODE_CTX *context = EVP_ENCODE_CTX_new();
  int most = 0, rest = 0;
  if (!context) return -1;
  EVP_DecodeInit(context);
  int is_valid = EVP_DecodeUpdate(context, out, &most, in, count) >= 0 &&
                 EVP_DecodeFinal(context, out + most, &rest) == 1;
  EVP_ENCODE_CTX_free(context);
  return is_valid ? most + rest : -1;
}

/// Decodes a certificate, with the trust settings after it if it `is_trusted`; returns null on
/// failure. The caller owns the certificate.
static inline X509 *copenssl_decode_certificate(const unsigned char *der, long count,
                                                int is_trusted) {
  return is_trusted ? d2i_X509_AUX(NULL, &der, count) : d2i_X509(NULL, &der, count);
}

/// Replaces OpenSSL's default callback, which asks for a password on the terminal.
static inline int copenssl_no_password(char *buffer, int size, int is_writing, void *unused) {
  return -1;
}

/// Decodes a private key, first as the type of `like` unless that is null; returns null on failure.
/// The caller owns the key.
static inline EVP_PKEY *copenssl_decode_key(const unsigned char *der, long count, const char *label,
                                            const EVP_PKEY *like) {
  const unsigned char *next = der;
  EVP_PKEY *key = like ? d2i_PrivateKey(EVP_PKEY_get_base_id(like), NULL, &next, count) : NULL;
  next = der;
  if (key || (key = d2i_AutoPrivateKey(NULL, &next, count))) return key;
  // Providers for a TPM or PKCS#11 recognize their keys by the PEM label.
  BIO *pem = BIO_new(BIO_s_mem());
  if (pem && PEM_write_bio(pem, label, "", der, count) > 0) {
    key = PEM_read_bio_PrivateKey(pem, NULL, copenssl_no_password, NULL);
  }
  BIO_free(pem);
  return key;
}

/// 1 if a path, with the leaf first, requires an explicit policy and has none.
static inline int copenssl_lacks_required_policy(STACK_OF(X509) *path) {
  X509_POLICY_TREE *tree = NULL;
  int is_explicit = 0;
  STACK_OF(ASN1_OBJECT) *acceptable = sk_ASN1_OBJECT_new_null();
  int lacks = acceptable && sk_ASN1_OBJECT_push(acceptable, OBJ_nid2obj(NID_any_policy)) > 0 &&
              X509_policy_check(&tree, &is_explicit, path, acceptable, 0) == X509_PCY_TREE_FAILURE;
  X509_policy_tree_free(tree);
  sk_ASN1_OBJECT_free(acceptable);
  return lacks;
}

/// Sets the store that verifies peers and completes our own chain; returns 1 on success.
static inline int copenssl_set_store(SSL_CTX *context, X509_STORE *store) {
  return SSL_CTX_set1_verify_cert_store(context, store) &&
         SSL_CTX_set1_chain_cert_store(context, store);
}

/// Writes a name in the form of RFC 2253, but in UTF-8. Control characters and separators are
/// escaped.
static inline int copenssl_print_name(BIO *bio, const X509_NAME *name) {
  return X509_NAME_print_ex(bio, name, 0, XN_FLAG_RFC2253 & ~ASN1_STRFLGS_ESC_MSB);
}

/// Returns the size of the memory that a BIO has collected, and sets `bytes` to it. The BIO
/// continues to own the memory.
static inline long copenssl_memory(BIO *bio, char **bytes) { return BIO_get_mem_data(bio, bytes); }

#endif

// libcurl's variadic setters and getters, with one function for each type, so that Swift can call
// them. The host's libcurl may be older than these headers: RHEL 9 has 7.76, Ubuntu 22.04 has 7.81.
#ifndef CCURL_SHIM_H
#define CCURL_SHIM_H

#include <curl/curl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#if LIBCURL_VERSION_NUM < 0x074400
#error "libcurl 7.68 or newer is needed: curl_multi_poll and curl_multi_wakeup"
#endif

#pragma clang assume_nonnull begin

/// The type of both data callbacks: returns how many of the `one * count` bytes it has consumed.
typedef size_t (*ccurl_data_callback)(char *bytes, size_t one, size_t count,
                                      void *_Nullable context);

static inline CURLcode ccurl_set_long(CURL *handle, CURLoption option, long value) {
  return curl_easy_setopt(handle, option, value);
}

/// libcurl copies the string.
static inline CURLcode ccurl_set_string(CURL *handle, CURLoption option,
                                        const char *_Nullable value) {
  return curl_easy_setopt(handle, option, value);
}

/// libcurl keeps the pointer.
static inline CURLcode ccurl_set_pointer(CURL *handle, CURLoption option, void *_Nullable value) {
  return curl_easy_setopt(handle, option, value);
}

static inline CURLcode ccurl_set_data_callback(CURL *handle, CURLoption option,
                                               ccurl_data_callback callback) {
  return curl_easy_setopt(handle, option, callback);
}

/// The type of the callback that receives OpenSSL's `SSL_CTX` before each handshake.
typedef CURLcode (*ccurl_tls_callback)(CURL *handle, void *tls, void *_Nullable context);

static inline CURLcode ccurl_set_tls_callback(CURL *handle, ccurl_tls_callback callback) {
  return curl_easy_setopt(handle, CURLOPT_SSL_CTX_FUNCTION, callback);
}

static inline CURLcode ccurl_set_socket_callback(CURL *handle, curl_sockopt_callback callback) {
  return curl_easy_setopt(handle, CURLOPT_SOCKOPTFUNCTION, callback);
}

static inline CURLMcode ccurl_multi_set_long(CURLM *multi, CURLMoption option, long value) {
  return curl_multi_setopt(multi, option, value);
}

static inline CURLcode ccurl_get_long(CURL *handle, CURLINFO info, long *value) {
  return curl_easy_getinfo(handle, info, value);
}

static inline CURLcode ccurl_get_offset(CURL *handle, CURLINFO info, curl_off_t *value) {
  return curl_easy_getinfo(handle, info, value);
}

/// The socket of the connection that stays open after a finished transfer; -1 for none.
static inline int ccurl_kept_socket(CURL *handle) {
  curl_socket_t descriptor = CURL_SOCKET_BAD;
  if (curl_easy_getinfo(handle, CURLINFO_ACTIVESOCKET, &descriptor) != CURLE_OK) {
    return -1;
  }
  return descriptor == CURL_SOCKET_BAD ? -1 : (int)descriptor;
}

/// Allows HTTP and HTTPS only, so that no URL can name a local file.
static inline CURLcode ccurl_allow_http_only(CURL *handle) {
#if LIBCURL_VERSION_NUM >= 0x075500
  CURLcode code = curl_easy_setopt(handle, CURLOPT_PROTOCOLS_STR, "http,https");
  if (code != CURLE_UNKNOWN_OPTION) return code;
#endif
  // Before libcurl 7.85 there is only this option, which that version deprecates.
#pragma clang diagnostic push
#pragma clang diagnostic ignored "-Wdeprecated-declarations"
  return curl_easy_setopt(handle, CURLOPT_PROTOCOLS, (long)(CURLPROTO_HTTP | CURLPROTO_HTTPS));
#pragma clang diagnostic pop
}

/// Makes libcurl reload the system's CAs for each handshake. Since version 7.87 it would cache them
/// for a day.
static inline void ccurl_reread_authorities(CURL *handle) {
#if LIBCURL_VERSION_NUM >= 0x075700
  curl_easy_setopt(handle, CURLOPT_CA_CACHE_TIMEOUT, 0L);
#else
  (void)handle;
#endif
}

/// Sets TCP_USER_TIMEOUT (tcp(7)): a connection ends if data stays unacknowledged for this time.
static inline void ccurl_set_user_timeout(curl_socket_t descriptor, unsigned milliseconds) {
  // This fails on a Unix socket, which needs no such limit.
  (void)setsockopt(descriptor, IPPROTO_TCP, TCP_USER_TIMEOUT, &milliseconds, sizeof milliseconds);
}

/// The names and versions of libcurl's TLS backends; NULL if it has none.
static inline const char *_Nullable ccurl_tls_backends(void) {
  return curl_version_info(CURLVERSION_FIRST)->ssl_version;
}

/// CURLAUTH_BASIC, which Swift does not import because it is a cast.
static const long CCURL_BASIC = (long)CURLAUTH_BASIC;

/// The handle and the result of a finished transfer, from libcurl's union; NULL if none is left.
static inline CURL *_Nullable ccurl_finished(CURLM *multi, CURLcode *result) {
  int left = 0;
  CURLMsg *message;
  while ((message = curl_multi_info_read(multi, &left)) != NULL) {
    if (message->msg == CURLMSG_DONE) {
      *result = message->data.result;
      return message->easy_handle;
    }
  }
  return NULL;
}

#pragma clang assume_nonnull end
#endif

// A stub that the release binary is linked against in place of libcurl.so.4. It is never loaded.
//
// Debian's libcurl versions its symbols (CURL_OPENSSL_4), and the linker would record that version
// as a requirement, which the libcurl of RHEL and Amazon Linux does not meet. Unversioned
// references bind to either. Add only functions that libcurl 7.68 has.

void curl_easy_cleanup(void) {}
void curl_easy_getinfo(void) {}
void curl_easy_init(void) {}
void curl_easy_perform(void) {}
void curl_easy_setopt(void) {}
void curl_easy_strerror(void) {}
void curl_global_init(void) {}
void curl_multi_add_handle(void) {}
void curl_multi_cleanup(void) {}
void curl_multi_info_read(void) {}
void curl_multi_init(void) {}
void curl_multi_perform(void) {}
void curl_multi_poll(void) {}
void curl_multi_remove_handle(void) {}
void curl_multi_setopt(void) {}
void curl_multi_wakeup(void) {}
void curl_slist_append(void) {}
void curl_slist_free_all(void) {}
void curl_version_info(void) {}

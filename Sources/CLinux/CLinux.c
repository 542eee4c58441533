#define _GNU_SOURCE
#include "CLinux.h"

#include <dlfcn.h>
#include <linux/sockios.h>
#include <malloc.h>
#include <netdb.h>
#include <pthread.h>
#include <resolv.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/sysinfo.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

int clinux_accept4(int listener, struct sockaddr *address, socklen_t *length) {
  return accept4(listener, address, length, SOCK_NONBLOCK | SOCK_CLOEXEC);
}

int clinux_processors(void) {
  cpu_set_t set;
  if (sched_getaffinity(0, sizeof set, &set) != 0) {
    return -1;
  }
  return CPU_COUNT(&set);
}

int clinux_unsent(int socket) {
  int bytes;
  return ioctl(socket, SIOCOUTQNSD, &bytes) == 0 ? bytes : -1;
}

int clinux_unread(int socket) {
  int bytes;
  return ioctl(socket, SIOCINQ, &bytes) == 0 ? bytes : -1;
}

int clinux_syncfs(int file) { return syncfs(file); }

static const char access_acl[] = "system.posix_acl_access";

ssize_t clinux_get_acl(int file, void *bytes, size_t size) {
  return fgetxattr(file, access_acl, bytes, size);
}

int clinux_set_acl(int file, const void *bytes, size_t size) {
  return fsetxattr(file, access_acl, bytes, size, 0);
}

int clinux_remove_acl(int file) { return fremovexattr(file, access_acl); }

int clinux_forbid_dumps(void) { return prctl(PR_SET_DUMPABLE, 0, 0, 0, 0); }

uint64_t clinux_memory_bytes(void) {
  struct sysinfo info;
  return sysinfo(&info) == 0 ? (uint64_t)info.totalram * info.mem_unit : 0;
}

char **clinux_environment(void) { return environ; }

static char **arguments;

// glibc calls constructors with the arguments of main.
__attribute__((constructor)) static void keep_arguments(int count, char **list) {
  arguments = list;
}

char **clinux_arguments(void) { return arguments; }

static struct timespec deadline(clockid_t clock, int64_t nanoseconds) {
  struct timespec end;
  clock_gettime(clock, &end);
  nanoseconds += end.tv_nsec;
  end.tv_sec += nanoseconds / 1000000000;
  end.tv_nsec = nanoseconds % 1000000000;
  return end;
}

int clinux_join(pthread_t thread, int64_t nanoseconds) {
#if __has_feature(thread_sanitizer)
  // The sanitizer does not see pthread_clockjoin_np, and aborts when the thread's ID is reused.
  struct timespec end = deadline(CLOCK_REALTIME, nanoseconds);
  return pthread_timedjoin_np(thread, NULL, &end);
#else
  struct timespec end = deadline(CLOCK_MONOTONIC, nanoseconds);
  return pthread_clockjoin_np(thread, NULL, CLOCK_MONOTONIC, &end);
#endif
}

void clinux_name_thread(const char *name) { pthread_setname_np(pthread_self(), name); }

void clinux_limit_arenas(int count) { mallopt(M_ARENA_MAX, count); }

int32_t clinux_gettid(void) { return gettid(); }

void clinux_return_free_memory(void) {
  // A sanitizer replaces malloc, so this call would be the one that initializes glibc's. That
  // crashes if two threads do it at once.
#if !__has_feature(address_sanitizer) && !__has_feature(thread_sanitizer)
  malloc_trim(0);
#endif
}

int getaddrinfo(const char *restrict name, const char *restrict service,
                const struct addrinfo *restrict hints, struct addrinfo **restrict list) {
  int (*original)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
  *(void **)&original = dlsym(RTLD_NEXT, "getaddrinfo");
  // Reloads a changed resolv.conf, which glibc no longer does for a thread with options of its own.
  // They are cleared first, or res_init would keep them as the program's defaults. After a failure,
  // the resolver's state cannot be used.
  _res.options = 0;
  if (res_init() != 0) return EAI_SYSTEM;
  _res.options |= RES_IGNTC | RES_USE_EDNS0;
  return original(name, service, hints, list);
}

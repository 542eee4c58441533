// System calls of Linux that `import Glibc` lacks, under their own names where C allows it.
#ifndef CLINUX_H
#define CLINUX_H

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/inotify.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/types.h>

/// O_PATH, which glibc defines only under _GNU_SOURCE.
static const int clinux_path_flags = __O_PATH;

/// accept4(2) with SOCK_NONBLOCK | SOCK_CLOEXEC. glibc declares it only under _GNU_SOURCE.
int clinux_accept4(int listener, struct sockaddr *_Nullable address, socklen_t *_Nullable length);

/// The number of processors that this process may run on (sched_getaffinity(2)); -1 on failure.
int clinux_processors(void);

/// The arguments of this process, which end with a null pointer.
char *_Nullable *_Nullable clinux_arguments(void);

/// The environment of this process, as in environ(7).
char *_Nullable *_Nullable clinux_environment(void);

/// Bytes of a connected TCP socket that the kernel has not sent yet (SIOCOUTQNSD); -1 on failure.
int clinux_unsent(int socket);

/// Bytes of a connected TCP socket that have arrived and are not read yet (SIOCINQ, tcp(7)); -1 on
/// failure.
int clinux_unread(int socket);

/// Makes this process not dumpable (PR_SET_DUMPABLE, prctl(2)); -1 on failure.
int clinux_forbid_dumps(void);

/// The machine's memory in bytes (sysinfo(2), which needs no /proc); 0 on failure.
uint64_t clinux_memory_bytes(void);

/// Makes malloc use at most so many arenas (mallopt(3)). Call it before the first thread starts.
void clinux_limit_arenas(int count);

/// Returns malloc's free memory to the system (malloc_trim(3)).
void clinux_return_free_memory(void);

/// Joins a thread with a timeout (pthread_clockjoin_np(3)). After ETIMEDOUT, the thread can still
/// be joined or detached.
int clinux_join(pthread_t thread, int64_t nanoseconds);

/// The kernel's ID of the calling thread (gettid(2)).
int32_t clinux_gettid(void);

/// Sets the name of the calling thread for ps and gdb; at most 15 bytes.
void clinux_name_thread(const char *_Nonnull name);

/// Writes everything that is pending on the file system of this file to the disk (syncfs(2)); -1 on
/// failure.
int clinux_syncfs(int file);

/// Reads this file's access ACL (acl(5), fgetxattr(2)), and returns its size; -1 on failure, with
/// ENODATA if it has none.
ssize_t clinux_get_acl(int file, void *_Nonnull bytes, size_t size);

/// Replaces this file's access ACL, and with it the mode (fsetxattr(2)); -1 on failure.
int clinux_set_acl(int file, const void *_Nonnull bytes, size_t size);

/// Removes this file's access ACL (fremovexattr(2)); -1 on failure.
int clinux_remove_acl(int file);

struct clinux_open_result {
  /// -1 on failure.
  int file;
  /// The errno of that failure.
  int error;
  /// The failure was in the change of user, so the file was not tried.
  bool is_user_refused;
};

/// open(2) with the rights of this user and this group alone: without other groups, capabilities, or
/// the links of /proc to this process's own files. The caller must be root, and keeps its rights.
/// The process may be dumpable afterwards.
struct clinux_open_result clinux_open_as(uid_t user, gid_t group, const char *_Nonnull path,
                                         int flags);

// CLinux.c also interposes getaddrinfo(3) for the whole process, libcurl's threads included. After
// a truncated response, glibc's would retry over TCP without a timeout: each lookup could leak a
// thread and its sockets. The wrapper uses the addresses that have arrived (RES_IGNTC), and allows
// longer responses over UDP (RES_USE_EDNS0).

#endif

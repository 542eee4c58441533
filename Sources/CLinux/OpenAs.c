#define _GNU_SOURCE
#include "CLinux.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <linux/openat2.h>
#include <sys/syscall.h>
#include <unistd.h>

struct request {
  uid_t user;
  gid_t group;
  const char *path;
  int flags;
  struct clinux_open_result result;
};

// The kernel keeps credentials for each thread. glibc's wrappers would change those of all threads.
static int drop_rights_of_thread(uid_t user, gid_t group) {
  struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
  struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {{0}};
  if (syscall(SYS_setgroups, 0, NULL) != 0) return -1;
  if (syscall(SYS_setresgid, group, group, group) != 0) return -1;
  if (syscall(SYS_setresuid, user, user, user) != 0) return -1;
  // With SECBIT_NO_SETUID_FIXUP, the capabilities outlast the change of user.
  return (int)syscall(SYS_capset, &header, none);
}

static void *open_on_thread(void *argument) {
  struct request *request = argument;
  // A link such as /proc/self/cwd would lead past a directory that the user may not enter.
  struct open_how how = {.flags = (uint64_t)request->flags, .resolve = RESOLVE_NO_MAGICLINKS};
  if (drop_rights_of_thread(request->user, request->group) == 0) {
    request->result.file = (int)syscall(SYS_openat2, AT_FDCWD, request->path, &how, sizeof how);
  } else {
    request->result.is_user_refused = true;
  }
  request->result.error = errno;
  return NULL;
}

// The thread never gets its rights back, and ends after this one call.
struct clinux_open_result clinux_open_as(uid_t user, gid_t group, const char *path, int flags) {
  struct request request = {user, group, path, flags, .result = {.file = -1}};
  pthread_t thread;
  int error = pthread_create(&thread, NULL, open_on_thread, &request);
  if (error != 0) return (struct clinux_open_result){.file = -1, .error = error};
  pthread_join(thread, NULL);
  return request.result;
}

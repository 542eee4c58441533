// Makes a close(2) in one test take effect at once, although other tests start programs.
//
// A spawned child has a copy of every descriptor until it has closed them, and a socket sends its
// FIN or RST only when its last copy is closed. So no descriptor is closed during a spawn. These
// functions replace the C library's, because the code under test closes sockets too, and Swift
// Testing spawns its exit tests itself. system(3), popen(3) and fork(2) bypass them: use
// `Subprocess`.

#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <pthread.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

// glibc's other name for close(2). The thread sanitizer watches this name too.
int __close(int descriptor);

// A spawn is the writer. Closes are readers, so that they do not wait for each other.
static pthread_rwlock_t spawning = PTHREAD_RWLOCK_INITIALIZER;

int close(int descriptor) {
  pthread_rwlock_rdlock(&spawning);
  int result = __close(descriptor);
  pthread_rwlock_unlock(&spawning);
  return result;
}

// A spawn returns once the file actions have run, which is before the kernel applies O_CLOEXEC.
// Swift Testing's own actions close only the descriptors above its pipes.
static void close_sockets_in_child(posix_spawn_file_actions_t *actions) {
  DIR *directory = opendir("/proc/self/fd");
  if (directory == NULL) return;
  for (struct dirent *entry; (entry = readdir(directory)) != NULL;) {
    int descriptor = atoi(entry->d_name);
    struct stat status;
    if (descriptor > STDERR_FILENO && fstat(descriptor, &status) == 0 && S_ISSOCK(status.st_mode)) {
      posix_spawn_file_actions_addclose(actions, descriptor);
    }
  }
  closedir(directory);
}

static int spawn(
    const char *function, pid_t *process, const char *program,
    const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
    char *const arguments[], char *const environment[]) {
  __typeof__(posix_spawn) *original = dlsym(RTLD_NEXT, function);
  pthread_rwlock_wrlock(&spawning);
  // Each caller has built its list for this one spawn, so the list may be changed.
  if (actions != NULL) close_sockets_in_child((posix_spawn_file_actions_t *)actions);
  int result = original(process, program, actions, attributes, arguments, environment);
  pthread_rwlock_unlock(&spawning);
  return result;
}

int posix_spawn(
    pid_t *process, const char *path, const posix_spawn_file_actions_t *actions,
    const posix_spawnattr_t *attributes, char *const arguments[], char *const environment[]) {
  return spawn("posix_spawn", process, path, actions, attributes, arguments, environment);
}

int posix_spawnp(
    pid_t *process, const char *file, const posix_spawn_file_actions_t *actions,
    const posix_spawnattr_t *attributes, char *const arguments[], char *const environment[]) {
  return spawn("posix_spawnp", process, file, actions, attributes, arguments, environment);
}

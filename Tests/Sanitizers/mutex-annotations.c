// Shows the thread sanitizer how a contended `Mutex` orders memory accesses.
//
// The fast paths of a `Mutex` are inlined into our code, and so instrumented. Its slow paths are in
// Swift's runtime, which is not. Without these wrappers, the sanitizer reports a race between two
// `withLock` closures whenever one had to wait for the other.
//
// `scripts/test --sanitize` links this file with `--wrap` for both symbols.
#include <stdint.h>

#define LOCK_SLOW "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK_SLOW "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"

// The calling convention of a Swift method, which gets `self` in a register of its own.
#define METHOD __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

void __tsan_acquire(void *address);
void __tsan_release(void *address);

METHOD void real_lock(uint32_t thread, SELF void *mutex) __asm__("__real_" LOCK_SLOW);
METHOD void real_unlock(SELF void *mutex) __asm__("__real_" UNLOCK_SLOW);
METHOD void annotated_lock(uint32_t thread, SELF void *mutex) __asm__("__wrap_" LOCK_SLOW);
METHOD void annotated_unlock(SELF void *mutex) __asm__("__wrap_" UNLOCK_SLOW);

METHOD void annotated_lock(uint32_t thread, SELF void *mutex) {
  real_lock(thread, mutex);
  __tsan_acquire(mutex);
}

METHOD void annotated_unlock(SELF void *mutex) {
  __tsan_release(mutex);
  real_unlock(mutex);
}

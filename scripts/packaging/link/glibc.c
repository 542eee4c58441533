// The two functions of glibc 2.35 that statically linked runtimes refer to, written for glibc 2.34.
//
// The linker's --wrap sends those references here. Nothing is exported, so shared libraries keep
// calling glibc's own functions.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <link.h>
#include <math.h>
#include <stddef.h>
#include <stdint.h>

#pragma GCC visibility push(hidden)

// For Swift's Glibc module. The square of a float cannot overflow a double.
float __wrap_hypotf(float x, float y) {
  if (isinf(x) || isinf(y)) return INFINITY;
  return (float)sqrt((double)x * x + (double)y * y);
}

// Where the headers lack _dl_find_object, libgcc does not call it.
#ifdef DLFO_EH_SEGMENT_TYPE

struct search {
  uintptr_t address;
  void *eh_frame;
};

static int find_eh_frame(struct dl_phdr_info *object, size_t size, void *context) {
  (void)size;
  struct search *search = context;
  int has_address = 0;
  search->eh_frame = NULL;
  for (int index = 0; index < object->dlpi_phnum; index++) {
    const ElfW(Phdr) *segment = &object->dlpi_phdr[index];
    uintptr_t start = object->dlpi_addr + segment->p_vaddr;
    if (segment->p_type == PT_LOAD && search->address - start < segment->p_memsz) has_address = 1;
    if (segment->p_type == DLFO_EH_SEGMENT_TYPE) search->eh_frame = (void *)start;
  }
  return has_address;
}

// For libgcc's unwinder, which reads only `dlfo_eh_frame` on amd64 and arm64. Before glibc 2.35 it
// searched with dl_iterate_phdr(3) itself.
int __wrap__dl_find_object(void *address, struct dl_find_object *result) {
  struct search search = {.address = (uintptr_t)address};
  if (!dl_iterate_phdr(find_eh_frame, &search)) return -1;
  *result = (struct dl_find_object){.dlfo_eh_frame = search.eh_frame};
  return 0;
}

#endif
#pragma GCC visibility pop

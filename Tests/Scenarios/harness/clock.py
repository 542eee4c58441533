"""A clock that a test moves, for a run of the binary that reads it."""

import datetime
import pathlib
import struct

from .preload import preload

# `shift` is the memory of a file: what the test writes there acts at once.
MOVED = r"""
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* Seconds to add to the date, and to the clock that measures durations. */
static const volatile long long *shift;

__attribute__((constructor)) static void begin(void) {
    int file = open(getenv("CLOCK_SHIFT"), O_RDONLY | O_CLOEXEC);
    void *memory = mmap(NULL, 16, PROT_READ, MAP_SHARED, file, 0);
    if (memory == MAP_FAILED) abort();
    shift = memory;
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && shift && clock == CLOCK_REALTIME) now->tv_sec += shift[0];
    // libcurl 8 times its requests by the raw one.
    int is_monotonic = clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_RAW;
    if (result == 0 && shift && is_monotonic) now->tv_sec += shift[1];
    return result;
}

time_t time(time_t *seconds) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (seconds) *seconds = now.tv_sec;
    return now.tv_sec;
}
"""


class Clock:
    """Start the binary with `environment`; the clock is right until `move` is called."""

    def __init__(self, directory: pathlib.Path):
        self._shift = directory / "shift"
        self._shift.write_bytes(bytes(16))
        self.environment = {**preload(directory, MOVED), "CLOCK_SHIFT": str(self._shift)}

    def move(self, date: datetime.timedelta, passed: datetime.timedelta = datetime.timedelta()):
        """Moves the date by `date` from the right one, as if only `passed` had passed."""
        with self._shift.open("r+b") as file:
            file.write(struct.pack("=qq", *(int(one.total_seconds()) for one in (date, passed))))

    def skip_to(self, seconds: int):
        """Sets both clocks this far ahead of the right ones."""
        self.move(*2 * [datetime.timedelta(seconds=seconds)])

/* Two ways in which a job gets true time, each chosen by a file in the jail.

   A run that nobody compares has REAL_CLOCK, and its clock follows the machine's.

   A run that another will repeat has READINGS. If that is empty, the run is the first: whenever the user's code reads
   the clock, that catches up with the machine's, and the reading is observed. The later run finds the same readings
   in the file, as 64-bit numbers of microseconds. */
#include "shim.h"

#include <stdio.h>

#define REAL_CLOCK "/dev/job/real-clock"
#define READINGS "/dev/job/readings"
#define READINGS_MAX 8192

bool has_real_clock(void) {
    static _Atomic bool is_known, is_real;
    if (!is_known) {
        is_real = !KERNEL(faccessat, AT_FDCWD, REAL_CLOCK, F_OK);
        is_known = true;
    }
    return is_real;
}

/* The first call starts this clock, so `begin` calls it even if the job's own clock is simulated. */
int64_t real_elapsed_ns(void) {
    atomic_compare_exchange_strong(&job()->real_start_ns, &(int64_t){0}, real_ns(CLOCK_MONOTONIC));
    return real_ns(CLOCK_MONOTONIC) - job()->real_start_ns;
}

/* Returns the time since the job's start for its next reading, or 0 if that reading is simulated. */
int64_t next_recorded_ns(void) {
    static bool has_no_file;
    long file = has_no_file ? -1 : KERNEL(openat, AT_FDCWD, READINGS, O_RDONLY | O_CLOEXEC);
    if ((has_no_file = file < 0))
        return 0;
    int64_t index = job()->recorded_count++, elapsed_us = 0;
    if (KERNEL(lseek, file, 0, SEEK_END)) {
        KERNEL(pread64, file, &elapsed_us, sizeof elapsed_us, index * sizeof elapsed_us);
    } else if (index < READINGS_MAX) {
        char text[48];
        elapsed_us = real_elapsed_ns() / MICROSECOND + 1;
        snprintf(text, sizeof text, "%ld %ld", index, elapsed_us);
        observe_reading(text);
    }
    KERNEL(close, file);
    return elapsed_us * MICROSECOND;
}

/* R and bash make their seeds from the clock and the process id. The job's seed would then have no effect, and forks
   that run in parallel would split the vote. So their seeds come from the job's random numbers. */
#include "shim.h"

/* R's TimeToSeed is a hidden function. It is the only one that reads the clock within so many bytes after getpid. */
#define SEED_FUNCTION_BYTES 48
#define TEMPORARY_NAME_BYTES 256

WEAK extern void *R_GlobalEnv;
WEAK char *R_tmpnam2(const char *, const char *, const char *);
WEAK void seedrand(void);
WEAK void sbrand(unsigned long);

static PER_THREAD char *getpid_caller;

EXPORT pid_t getpid(void) {
    /* Scripts print the names of R's temporary files, which contain the process id. Parallel processes race for ids. */
    if (R_tmpnam2 && (uintptr_t)CALLER - (uintptr_t)R_tmpnam2 < TEMPORARY_NAME_BYTES && !settings()->has_image)
        return draw_key(NUMBERS).words[0] >> 8;
    getpid_caller = CALLER;
    return call_process ?: KERNEL(getpid, 0);
}

/* R computes (nanoseconds << 16) ^ seconds ^ (process id << 16). */
bool answer_seed_of_r(struct timespec *time, void *caller) {
    if (!&R_GlobalEnv || (uintptr_t)caller - (uintptr_t)getpid_caller > SEED_FUNCTION_BYTES || settings()->has_image)
        return false;
    getpid_caller = NULL;
    *time = (struct timespec){draw_key(NUMBERS).words[0] ^ (uint32_t)KERNEL(getpid, 0) << 16, 0};
    return true;
}

bool is_bash(void) {
    return seedrand && sbrand && !settings()->has_image;
}

static void seed_bash(void) {
    sbrand(draw_key(NUMBERS).words[0]);
}

ON_LOAD void begin(void) {
    if (is_bash())
        overwrite((char *)seedrand, seed_bash);
}

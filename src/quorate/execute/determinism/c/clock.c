/* The job's clock. All threads and processes share it. Computing takes no time on it: it moves when a wait runs out,
   and by a tick at each reading.

   A tick goes to the next multiple of a step. The main thread's step is large, so its readings do not depend on a few
   readings by others. Code that polls while others compute would make each run differ. So its waits do not move the
   job's clock: they add to a lead that only such code sees. That holds for a script's compiled libraries, and for
   POLLING_MODULES, and for other programs while they poll for a child, as R's mclapply does once a second.

   true_time.c has the exceptions. */
#include "shim.h"

#include <sys/time.h>
#include <sys/times.h>
#include <sys/wait.h>

#define MAIN_STEP (100 * MICROSECOND)
/* Then the step is a microsecond, or keep_pace() would slow a hot loop down without end. */
#define MAIN_STEPS_MAX 100000
/* Scripts seed replicates with the time in milliseconds, so their first readings of the wall clock are further apart.
   The step is a multiple of MAIN_STEP, and above a millisecond so that no rounding makes two readings equal. */
#define OWN_STEP (1100 * MICROSECOND)
#define OWN_STEPS_MAX 1000
/* A tool in a container is often started by a shell. After so many readings it may be looping until a deadline, which
   steps of a microsecond would put off for hours. So it then gets the steps of the main thread. */
#define LOOP_READINGS 10000
/* hyperfine and `python -m timeit` repeat their work until enough time has passed, so their own clocks run fast. */
#define REPETITION_STEP SECOND
#define FOREVER (INT64_MAX / 2)
#define POLL_MAX (50 * MILLISECOND)
#define PACE (10 * MILLISECOND)

static const char *const POLLING_MODULES[] = {"threading",  "queue",  "selectors", "subprocess",    "multiprocessing",
                                              "concurrent", "joblib", "importlib", "tqdm._monitor", NULL};
/* How often an event loop turns depends on other threads, but its timers must come due while it spins. */
static const char *const EVENT_LOOPS[] = {"asyncio", NULL};

_Atomic int program_threads;
PER_THREAD bool is_side_thread;
bool is_main_process;
static _Atomic int64_t library_lead_ns, processor_ns;
static PER_THREAD struct {
    bool is_polling, is_monitor;
    int64_t lead_ns, library_wall_ns, last_reading_ns;
    int64_t parent_lead_ns; /* it ends when a child answers */
    int64_t unpaced_ns, paced_at_ns;
    int64_t polled_ns, polled_at_ns; /* the part of the lead that the present polling has added */
    int64_t deadline_ns; /* of `wait`, if no reading has followed */
    struct wait wait;
} thread;

int64_t to_ns(const struct timespec *time) {
    return time->tv_sec >= FOREVER / SECOND ? FOREVER : MAX(time->tv_sec, -1) * SECOND + time->tv_nsec;
}

struct timespec from_ns(int64_t ns) {
    return (struct timespec){ns / SECOND, ns % SECOND};
}

int64_t real_ns(clockid_t clock) {
    struct timespec now = {0};
    KERNEL(clock_gettime, clock, &now);
    return to_ns(&now);
}

static bool is_wall(clockid_t clock) {
    return clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE || clock == CLOCK_TAI;
}

static int64_t origin_ns(clockid_t clock) {
    return is_wall(clock) ? settings()->started_ns + job()->wall_lead_ns : UPTIME;
}

int64_t wall_now_ns(void) {
    return origin_ns(CLOCK_REALTIME) + job()->elapsed_ns;
}

static void raise_to(_Atomic int64_t *value, int64_t least) {
    int64_t seen = *value;
    while (seen < least && !atomic_compare_exchange_weak(value, &seen, least))
        continue;
}

int64_t tick(int64_t step_ns) {
    _Atomic int64_t *elapsed = &job()->elapsed_ns;
    if (has_real_clock())
        raise_to(elapsed, real_elapsed_ns());
    int64_t seen = *elapsed;
    while (!atomic_compare_exchange_weak(elapsed, &seen, roundup(seen + 1, step_ns)))
        continue;
    return roundup(seen + 1, step_ns);
}

static bool has_child(void) {
    siginfo_t child;
    return !KERNEL(waitid, P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT);
}

/* A loop that spins until another thread or process is done must not reach its timeout sooner than in real time. */
static void keep_pace(int64_t step_ns) {
    if ((thread.unpaced_ns += step_ns) < PACE)
        return;
    struct timespec due = from_ns(thread.paced_at_ns + PACE);
    if (program_threads > 0 || !is_main_process || has_child())
        KERNEL(clock_nanosleep, CLOCK_MONOTONIC, TIMER_ABSTIME, &due);
    thread.paced_at_ns = real_ns(CLOCK_MONOTONIC);
    thread.unpaced_ns = 0;
}

static bool is_within(const char *module, const char *const *packages) {
    for (; *packages; packages++) {
        size_t length = *module == **packages ? strlen(*packages) : 0;
        if (length && !strncmp(module, *packages, length) && (!module[length] || module[length] == '.'))
            return true;
    }
    return false;
}

bool is_polling_module(const char *module) {
    return is_within(module, POLLING_MODULES) || is_within(module, EVENT_LOOPS);
}

/* While a thread polls for a child that sleeps, both count the same seconds. Added up, they would halve a timeout. */
static int64_t polling_reading(void) {
    int64_t now_ns = tick(1);
    int64_t twice_ns = MIN(thread.polled_ns, now_ns - thread.polled_at_ns);
    thread.polled_at_ns = now_ns;
    thread.polled_ns -= twice_ns;
    thread.lead_ns -= twice_ns;
    thread.lead_ns += 2 * MICROSECOND; /* or a child that writes without a pause would never time out */
    return now_ns;
}

static int64_t program_reading(clockid_t clock, const char *module, bool is_own, bool is_measuring) {
    static int64_t main_steps, own_steps, readings;
    thread.is_polling = is_within(module, POLLING_MODULES);
    if (thread.is_polling && !thread.is_monitor && !strcmp(module, "tqdm._monitor")) {
        thread.is_monitor = true; /* it wakes every ten seconds, and nobody waits for it */
        program_threads--;
    }
    if (thread.is_polling)
        return polling_reading();
    bool is_looping = settings()->has_image && !is_side_thread && ++readings > LOOP_READINGS;
    bool is_main = (is_main_process || is_looping) && !is_side_thread && !is_within(module, EVENT_LOOPS);
    int64_t step_ns = is_main && main_steps++ < MAIN_STEPS_MAX ? MAIN_STEP : MICROSECOND;
    if ((is_own || is_printing_unix_time) && (is_main || !is_python()) && own_steps++ < OWN_STEPS_MAX)
        step_ns = OWN_STEP;
    int64_t recorded_ns = (is_own || is_measuring) && (is_main || !is_python()) ? next_recorded_ns() : 0;
    raise_to(&job()->elapsed_ns, recorded_ns);
    if (job()->recorded_count && (recorded_ns || !is_measuring)) /* or the job's clock would overtake the recorded one */
        return tick(MICROSECOND);
    keep_pace(step_ns);
    int64_t now_ns = tick(step_ns);
    if (is_measuring)
        watch_reading(is_wall(clock) ? WALL_READING : MONOTONIC_READING);
    return now_ns;
}

/* Rust seeds hash tables by the wall clock, so there each thread has a lead of its own. */
static int64_t library_reading(bool is_wall, int64_t step_ns) {
    int64_t elapsed_ns = job()->elapsed_ns / MICROSECOND * MICROSECOND;
    if (is_wall)
        return thread.library_wall_ns = MAX(thread.library_wall_ns, elapsed_ns) + step_ns;
    return elapsed_ns + (library_lead_ns += step_ns);
}

static bool is_measuring(enum reading_kind kind, bool has_fraction, void *caller) {
    if (call_started_ns || is_library(caller))
        return false;
    if (is_python())
        return is_measuring_module(running_module());
    return settings()->has_image ? watch_image_program(kind, has_fraction, caller) : is_measuring_program(has_fraction);
}

static int64_t reading(clockid_t clock, void *caller, bool has_fraction) {
    bool is_of_processor = clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
    if (has_real_clock())
        return is_of_processor ? real_ns(clock) : origin_ns(clock) + tick(1);
    if (is_of_processor) {
        if (is_measuring(PROCESSOR_READING, true, caller))
            watch_reading(PROCESSOR_READING);
        return processor_ns += MAIN_STEP;
    }
    if (call_started_ns)
        return call_reading(is_wall(clock), caller);
    thread.deadline_ns = 0;
    if (is_library(caller)) /* allocators read the coarse clock in the background */
        return origin_ns(clock) + library_reading(is_wall(clock), clock == CLOCK_MONOTONIC_COARSE ? 0 : MICROSECOND);
    const char *module = running_module();
    bool is_own = module && is_wall(clock) && !settings()->has_image && is_own_reading(module);
    enum reading_kind kind = is_wall(clock) ? WALL_READING : MONOTONIC_READING;
    thread.last_reading_ns =
        module ? program_reading(clock, module, is_own, is_measuring(kind, has_fraction, caller)) : job()->elapsed_ns;
    if (is_own)
        note_own_reading(origin_ns(clock) + thread.last_reading_ns + thread.parent_lead_ns);
    if (settings()->has_image && is_repeating_timer())
        thread.parent_lead_ns += REPETITION_STEP;
    if (thread.is_polling && !is_wall(clock))
        thread.last_reading_ns += thread.lead_ns;
    return origin_ns(clock) + thread.last_reading_ns + thread.parent_lead_ns;
}

clockid_t clock_near(const struct timespec *deadline) {
    if (call_started_ns)
        return call_clock_near(to_ns(deadline));
    int64_t origin = to_ns(deadline) - job()->elapsed_ns;
    return labs(origin - UPTIME) < labs(origin - settings()->started_ns) ? CLOCK_MONOTONIC : CLOCK_REALTIME;
}

struct wait wait_for(enum wait_kind kind, int64_t length_ns, void *caller) {
    if (call_started_ns)
        return call_wait(kind, length_ns, caller);
    if (has_real_clock())
        return (struct wait){.moves = NOTHING};
    struct wait wait = {.moves = JOB_CLOCK, .from_ns = job()->elapsed_ns, .length_ns = length_ns};
    if (length_ns <= 0 || thread.is_monitor || (kind == CONDITION && is_interpreter(caller))) /* the last is the GIL */
        return (struct wait){.moves = NOTHING};
    /* R's mclapply ends with a sleep that the end of a worker cuts short, after a time that differs in each run. */
    if (kind == SLEEP && !settings()->has_image && is_in_file(caller, "/parallel/libs/parallel.so"))
        return (struct wait){.moves = NOTHING};
    bool is_pause = kind == SLEEP && length_ns > POLL_MAX;
    if (is_library(caller) && !is_standard_module(caller)) {
        if (is_side_thread || !(is_pause || kind == POLL || kind == POLL_OF_FILES)) {
            wait.moves = LIBRARY_LEAD;
            wait.from_ns = library_reading(false, 0);
        }
    } else if (kind == SLEEP && !is_pause && thread.is_polling) {
        wait.moves = THREAD_LEAD;
    } else if (kind == POLL_OF_FILES && !is_python() && !settings()->has_image && has_child()) {
        wait.moves = PARENT_LEAD;
    }
    if (wait.moves == JOB_CLOCK)
        thread.polled_ns = 0;
    wait.real_from_ns = real_ns(CLOCK_MONOTONIC);
    return wait;
}

struct wait wait_until(enum wait_kind kind, clockid_t clock, const struct timespec *deadline, void *caller) {
    if (call_started_ns) {
        int64_t left_ns = call_time_left_ns(is_wall(clock), to_ns(deadline), caller);
        struct wait wait = call_wait(kind, left_ns, caller);
        wait.is_wall = is_wall(clock);
        wait.real_deadline = from_ns(real_ns(clock) + left_ns);
        return wait;
    }
    if (thread.deadline_ns && thread.deadline_ns == to_ns(deadline)) /* it goes on after a signal */
        return thread.wait;
    int64_t now_ns = has_real_clock()         ? tick(1)
                     : is_interpreter(caller) ? thread.last_reading_ns
                     : is_library(caller)     ? library_reading(is_wall(clock), 0)
                                              : job()->elapsed_ns;
    int64_t length_ns = MAX(0, to_ns(deadline) - origin_ns(clock) - now_ns);
    thread.deadline_ns = to_ns(deadline);
    thread.wait = wait_for(kind, length_ns, caller);
    thread.wait.is_wall = is_wall(clock);
    thread.wait.real_deadline = from_ns(real_ns(clock) + length_ns);
    return thread.wait;
}

/* A wait that succeeds takes no time of its own: what it has waited for has moved the clock. */
void end_wait(const struct wait *wait, int error) {
    if (call_started_ns)
        return end_call_wait(wait, error);
    if (wait->moves == PARENT_LEAD) {
        thread.parent_lead_ns = error == ETIMEDOUT ? thread.parent_lead_ns + wait->length_ns : 0;
        return;
    }
    if (wait->moves == NOTHING || (error != ETIMEDOUT && error != EINTR))
        return;
    int64_t length_ns = wait->length_ns;
    if (error == EINTR) {
        int64_t passed_ns = real_ns(CLOCK_MONOTONIC) - wait->real_from_ns;
        length_ns = MIN(length_ns, passed_ns < POLL_MAX ? passed_ns : roundup(passed_ns - 2 * PACE, POLL_MAX));
    }
    if (wait->moves == JOB_CLOCK) {
        raise_to(&job()->elapsed_ns, roundup(wait->from_ns + 1, MAIN_STEP) + roundup(length_ns, MAIN_STEP));
    } else if (wait->moves == THREAD_LEAD) {
        thread.lead_ns += length_ns;
        thread.polled_ns += length_ns;
    } else {
        thread.library_wall_ns += thread.library_wall_ns ? length_ns : 0;
        if (!wait->is_wall)
            raise_to(&library_lead_ns, wait->from_ns + length_ns + MICROSECOND - job()->elapsed_ns);
    }
}

int read_clock(clockid_t clock, struct timespec *time, void *caller) {
    if (clock > CLOCK_TAI)
        return with_errno(-EINVAL);
    if (!time)
        return with_errno(-EFAULT);
    /* A reading calls into Python, which may take a lock, and some builds of Python then read the clock again. */
    static PER_THREAD bool is_reading;
    if (is_reading) {
        *time = from_ns(origin_ns(clock) + job()->elapsed_ns);
        return 0;
    }
    is_reading = is_python();
    *time = from_ns(reading(clock, caller, true));
    is_reading = false;
    return 0;
}

EXPORT int clock_gettime(clockid_t clock, struct timespec *time) {
    return answer_seed_of_r(time, CALLER) ? 0 : read_clock(clock, time, CALLER);
}

EXPORT int clock_getres(clockid_t clock, struct timespec *resolution) {
    if (resolution)
        *resolution = from_ns(1);
    return 0;
}

static struct timeval to_timeval(int64_t ns) {
    return (struct timeval){ns / SECOND, ns % SECOND / MICROSECOND};
}

EXPORT int gettimeofday(struct timeval *time, void *zone) {
    if (time)
        *time = to_timeval(reading(CLOCK_REALTIME, CALLER, true));
    if (zone)
        *(struct timezone *)zone = (struct timezone){0};
    return 0;
}

EXPORT time_t time(time_t *copy) {
    time_t now = reading(CLOCK_REALTIME, CALLER, false) / SECOND;
    if (copy)
        *copy = now;
    return now;
}

EXPORT int timespec_get(struct timespec *time, int base) {
    return base == TIME_UTC && !read_clock(CLOCK_REALTIME, time, CALLER) ? base : 0;
}

EXPORT clock_t clock(void) {
    return reading(CLOCK_PROCESS_CPUTIME_ID, CALLER, true) / MICROSECOND;
}

EXPORT clock_t times(struct tms *spent) {
    int64_t unit_ns = SECOND / sysconf(_SC_CLK_TCK);
    if (has_real_clock())
        return KERNEL(times, spent);
    if (spent)
        *spent = (struct tms){.tms_utime = reading(CLOCK_PROCESS_CPUTIME_ID, CALLER, true) / unit_ns};
    return reading(CLOCK_MONOTONIC, CALLER, true) / unit_ns;
}

EXPORT int getrusage(__rusage_who_t who, struct rusage *usage) {
    if (has_real_clock())
        return with_errno(KERNEL(getrusage, who, usage));
    if (!usage)
        return with_errno(-EFAULT);
    *usage = (struct rusage){.ru_utime = to_timeval(reading(CLOCK_PROCESS_CPUTIME_ID, CALLER, true))};
    return 0;
}

static void in_child(void) {
    is_main_process = false;
    is_side_thread = false;
}

ON_LOAD void begin(void) {
    /* The elements of an array start at the same time, and scripts use the time to tell their runs apart. */
    if (atomic_compare_exchange_strong(&job()->main_process, &(int32_t){0}, getpid()) && !settings()->has_image)
        job()->wall_lead_ns = clock_lead_of(&settings()->seed);
    is_main_process = job()->main_process == getpid();
    int64_t elapsed_ns = real_elapsed_ns();
    if (is_main_process && has_real_clock()) /* a job may have waited long for its provider */
        job()->wall_lead_ns = real_ns(CLOCK_REALTIME) - elapsed_ns - settings()->started_ns;
    __register_atfork(NULL, NULL, in_child, NULL);
}

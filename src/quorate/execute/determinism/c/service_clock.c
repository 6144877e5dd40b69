/* The clock of a service's process. It replaces the job's clock once the harness has begun a call (service.c).

   Each thread has a clock of its own, so no reading depends on what other threads do meanwhile. It begins at the time
   of the thread that starts it. It moves when one of the thread's waits runs out, and by a tick after each reading of
   Python code. How often an event loop or a queue reads the clock depends on other threads, so those do not tick. */
#include "shim.h"

/* Apps name their files by the time in milliseconds. Only so many readings take that step, because a request that
   runs far ahead would seem later than the next request. */
#define OWN_STEP (1100 * MICROSECOND)
#define OWN_STEPS_MAX 32
/* After so many readings without a tick, the thread probably spins until a time, which must then come. */
#define FREE_READINGS 20000
#define SPIN_STEP (5 * MICROSECOND)
#define DAY (86400 * SECOND)

int64_t call_started_ns;
PER_THREAD struct call_time call_time;
static int64_t steady_origin_ns;
static PER_THREAD struct {
    bool is_polling;
    int64_t free_readings, polling_lead_ns;
    int64_t library_lead_ns[2], last_reading_ns[2]; /* of the steady clock, and of the wall clock */
} thread;

void begin_call_clock(int64_t started_ns) {
    call_started_ns = started_ns;
    steady_origin_ns += DAY; /* so that a request comes after the import */
    call_time = (struct call_time){0};
    memset(&thread, 0, sizeof thread);
}

static int64_t thread_now_ns(bool is_wall) {
    int64_t ticked_ns = is_wall ? call_started_ns + call_time.wall_ns : steady_origin_ns + call_time.steady_ns;
    return ticked_ns + call_time.waited_ns;
}

static int64_t spin_step_ns(void) {
    return thread.free_readings++ < FREE_READINGS ? 0 : SPIN_STEP;
}

static int64_t python_reading(bool is_wall, const char *module) {
    int64_t now_ns = thread_now_ns(is_wall);
    if ((thread.is_polling = is_polling_module(module)))
        return is_wall ? now_ns : now_ns + (thread.polling_lead_ns += spin_step_ns());
    if (!is_wall)
        call_time.steady_ns += MICROSECOND;
    else if (call_time.own_steps < OWN_STEPS_MAX && is_own_module(module))
        call_time.wall_ns += OWN_STEP, call_time.own_steps++;
    else
        call_time.wall_ns += MICROSECOND;
    return now_ns;
}

int64_t call_reading(bool is_wall, void *caller) {
    if (is_library(caller))
        return thread_now_ns(is_wall) + (thread.library_lead_ns[is_wall] += is_wall ? spin_step_ns() : MICROSECOND);
    const char *module = running_module();
    return thread.last_reading_ns[is_wall] = module ? python_reading(is_wall, module) : thread_now_ns(is_wall);
}

clockid_t call_clock_near(int64_t deadline_ns) {
    bool is_steady = labs(deadline_ns - steady_origin_ns) < labs(deadline_ns - call_started_ns);
    return is_steady ? CLOCK_MONOTONIC : CLOCK_REALTIME;
}

int64_t call_time_left_ns(bool is_wall, int64_t deadline_ns, void *caller) {
    int64_t of_library_ns = thread_now_ns(is_wall) + thread.library_lead_ns[is_wall];
    return MAX(0, deadline_ns - (is_library(caller) ? of_library_ns : thread.last_reading_ns[is_wall]));
}

struct wait call_wait(enum wait_kind kind, int64_t length_ns, void *caller) {
    struct wait wait = {.moves = JOB_CLOCK, .length_ns = length_ns};
    if (length_ns <= 0 || (kind == CONDITION && is_interpreter(caller))) /* the last is the GIL */
        wait.moves = NOTHING;
    else if (is_library(caller) && !is_standard_module(caller))
        wait.moves = LIBRARY_LEAD;
    else if ((kind == SLEEP || kind == POLL) && thread.is_polling)
        wait.moves = THREAD_LEAD;
    return wait;
}

void end_call_wait(const struct wait *wait, int error) {
    if (error != ETIMEDOUT)
        return;
    if (wait->moves == JOB_CLOCK)
        call_time.waited_ns += wait->length_ns;
    else if (wait->moves == THREAD_LEAD)
        thread.polling_lead_ns += wait->length_ns;
    else if (wait->moves == LIBRARY_LEAD)
        thread.library_lead_ns[wait->is_wall] += wait->length_ns;
}

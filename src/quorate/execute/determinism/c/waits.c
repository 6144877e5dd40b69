/* Sleeps and timeouts really wait. clock.c translates their deadlines, and hears of their end. */
#include "shim.h"

#include <linux/futex.h>
#include <poll.h>
#include <semaphore.h>
#include <sys/epoll.h>
#include <sys/select.h>

typedef const struct timespec *deadline_t;

/* For functions that return 0 when the time is up. */
static int polled(const struct wait *wait, int result) {
    end_wait(wait, result < 0 ? errno : result ? 0 : ETIMEDOUT);
    return result;
}

static int sleep_for(const struct timespec *length, struct timespec *left, void *caller) {
    if (!length)
        return with_errno(-EFAULT);
    struct wait wait = wait_for(SLEEP, to_ns(length), caller);
    return polled(&wait, NEXT(nanosleep)(length, left));
}

EXPORT int nanosleep(const struct timespec *length, struct timespec *left) {
    return sleep_for(length, left, CALLER);
}

EXPORT int usleep(useconds_t length_us) {
    struct timespec length = from_ns(length_us * MICROSECOND);
    return sleep_for(&length, NULL, CALLER);
}

EXPORT unsigned sleep(unsigned length_s) {
    struct timespec length = {length_s, 0};
    return sleep_for(&length, &length, CALLER) ? length.tv_sec : 0;
}

EXPORT int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left) {
    if (!time)
        return EFAULT;
    if (!(flags & TIMER_ABSTIME))
        return sleep_for(time, left, CALLER) ? errno : 0;
    struct wait wait = wait_until(SLEEP, clock, time, CALLER);
    int error = NEXT(clock_nanosleep)(clock, flags, &wait.real_deadline, left);
    end_wait(&wait, error ?: ETIMEDOUT);
    return error;
}

#define POLLING(name, has_files, length_ns, arguments, ...) \
    EXPORT int name(__VA_ARGS__) { \
        struct wait wait = wait_for(has_files ? POLL_OF_FILES : POLL, length_ns, CALLER); \
        return polled(&wait, NEXT(name) arguments); \
    }
POLLING(poll, count > 0, ms * MILLISECOND, (files, count, ms), struct pollfd *files, nfds_t count, int ms)
POLLING(ppoll, count > 0, time ? to_ns(time) : 0, (files, count, time, mask),
        struct pollfd *files, nfds_t count, const struct timespec *time, const sigset_t *mask)
POLLING(epoll_wait, true, ms * MILLISECOND, (set, events, count, ms),
        int set, struct epoll_event *events, int count, int ms)
POLLING(epoll_pwait, true, ms * MILLISECOND, (set, events, count, ms, mask),
        int set, struct epoll_event *events, int count, int ms, const sigset_t *mask)
/* R sleeps with an empty set and a count of 1. */
POLLING(select, count > 1, time ? time->tv_sec * SECOND + time->tv_usec * MICROSECOND : 0,
        (count, in, out, faults, time), int count, fd_set *in, fd_set *out, fd_set *faults, struct timeval *time)
POLLING(pselect, count > 1, time ? to_ns(time) : 0, (count, in, out, faults, time, mask),
        int count, fd_set *in, fd_set *out, fd_set *faults, const struct timespec *time, const sigset_t *mask)

/* Each lock has one function for the wall clock, and one for any clock. A semaphore reports through errno. */
static int locked(const struct wait *wait, int result) {
    end_wait(wait, result < 0 ? errno : result);
    return result;
}
#define LOCKING(type, timed, clocked) \
    EXPORT int timed(type *lock, deadline_t deadline) { \
        struct wait wait = wait_until(LOCK, CLOCK_REALTIME, deadline, CALLER); \
        return locked(&wait, NEXT(timed)(lock, &wait.real_deadline)); \
    } \
    EXPORT int clocked(type *lock, clockid_t clock, deadline_t deadline) { \
        struct wait wait = wait_until(LOCK, clock, deadline, CALLER); \
        return locked(&wait, NEXT(clocked)(lock, clock, &wait.real_deadline)); \
    }
LOCKING(sem_t, sem_timedwait, sem_clockwait)
LOCKING(pthread_mutex_t, pthread_mutex_timedlock, pthread_mutex_clocklock)
LOCKING(pthread_rwlock_t, pthread_rwlock_timedrdlock, pthread_rwlock_clockrdlock)
LOCKING(pthread_rwlock_t, pthread_rwlock_timedwrlock, pthread_rwlock_clockwrlock)

/* A condition variable does not tell its clock. */
EXPORT int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *lock, deadline_t deadline) {
    struct wait wait = wait_until(CONDITION, clock_near(deadline), deadline, CALLER);
    return locked(&wait, NEXT(pthread_cond_timedwait)(condition, lock, &wait.real_deadline));
}

EXPORT int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *lock, clockid_t clock,
                                  deadline_t deadline) {
    struct wait wait = wait_until(CONDITION, clock, deadline, CALLER);
    return locked(&wait, NEXT(pthread_cond_clockwait)(condition, lock, clock, &wait.real_deadline));
}

long futex(long word, int operation, long value, const struct timespec *timeout, long other, long mask, void *caller) {
    struct wait wait = {.moves = NOTHING};
    if (timeout && (operation & FUTEX_CMD_MASK) == FUTEX_WAIT)
        wait = wait_for(LOCK, to_ns(timeout), caller);
    if (timeout && (operation & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET) {
        wait = wait_until(LOCK, operation & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC, timeout, caller);
        timeout = &wait.real_deadline;
    }
    long result = KERNEL(futex, word, operation, value, timeout, other, mask);
    end_wait(&wait, -result);
    return with_errno(result);
}

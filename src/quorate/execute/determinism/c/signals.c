/* A program may handle or block SIGILL, as faulthandler and pools of threads do. `cpuid` must still be answered. */
#include "shim.h"

static bool is_ours(int number) {
    return number == SIGILL && !settings()->has_image;
}

EXPORT int sigaction(int number, const struct sigaction *new, struct sigaction *old) {
    if (!is_ours(number))
        return NEXT(sigaction)(number, new, old);
    struct sigaction before = own_sigill;
    if (new) {
        own_sigill = *new;
        answer_cpuid(); /* the loader's copy of the handler does not know own_sigill */
    }
    if (old)
        *old = before;
    return 0;
}

EXPORT sighandler_t signal(int number, sighandler_t handler) {
    if (!is_ours(number))
        return NEXT(signal)(number, handler);
    struct sigaction action = {.sa_handler = handler};
    sigaction(number, &action, &action);
    return action.sa_handler;
}

EXPORT int sigprocmask(int how, const sigset_t *new, sigset_t *old) {
    sigset_t others;
    if (new && is_ours(SIGILL)) {
        others = *new;
        sigdelset(&others, SIGILL);
        new = &others;
    }
    return NEXT(sigprocmask)(how, new, old);
}

EXPORT int pthread_sigmask(int how, const sigset_t *new, sigset_t *old) {
    return sigprocmask(how, new, old) ? errno : 0;
}

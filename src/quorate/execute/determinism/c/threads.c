/* A new thread gets its random numbers and its addresses from the thread that starts it. */
#include "shim.h"

struct birth {
    void *(*run)(void *);
    void *argument;
    struct key key;
    long region;
    bool is_of_program;
    struct call_time time;
};

static void *run_thread(void *given) {
    struct birth birth = *(struct birth *)given;
    take_key(birth.key);
    region = birth.region;
    call_time = birth.time;
    is_side_thread = true;
    free(given);
    void *result = birth.run(birth.argument);
    program_threads -= birth.is_of_program;
    return result;
}

EXPORT int pthread_create(pthread_t *thread, const pthread_attr_t *options, void *(*run)(void *), void *argument) {
    bool is_of_program = !is_library(CALLER);
    struct birth *birth = malloc(sizeof *birth);
    if (!birth)
        return EAGAIN;
    *birth = (struct birth){run, argument, draw_key(THREADS), new_region(), is_of_program, call_time};
    int error = NEXT(pthread_create)(thread, options, run_thread, birth);
    if (error)
        free(birth);
    else
        program_threads += is_of_program;
    return error;
}

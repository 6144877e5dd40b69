/* Notices that the user's code measures a duration on the simulated clock, which leaves out the time of computing.
   The journal gets the kind I, with the duration in milliseconds.

   A time stamp is harmless, so in Python only the subtraction of two readings counts. A monotonic clock has no other
   use, and numpy may take the difference. So its second reading gives the kind J, which counts unless there is a Y:
   some reading was seen in a subtraction, or in a sum for a deadline.

   Other programs do not show what they compute, so there a second reading counts. R has its own check in the
   starter. image_durations.c has what differs in a container. */
#include "shim.h"

#include <stdio.h>

WEAK object *PyImport_GetModuleDict(void);
WEAK object *PyImport_ImportModule(const char *);
WEAK object *PyModule_GetDict(object *);
WEAK object *PyDict_GetItemString(object *, const char *);
WEAK object *PyObject_CallMethod(object *, const char *, const char *, ...);
WEAK double PyFloat_AsDouble(object *);
WEAK long long PyLong_AsLongLongAndOverflow(object *, int *);
WEAK int Py_AddPendingCall(int (*)(void *), void *);
WEAK void Py_DecRef(object *);
WEAK void PyErr_Clear(void);
WEAK extern const unsigned long Py_Version;
WEAK extern int executing; /* of bash, which also reads the clock whenever it starts on a script */

typedef object *(*operation)(object *, object *);
/* The beginnings of PyObject and PyTypeObject. */
struct object {
    long references;
    struct type *type;
};
struct type {
    void *head[3];
    const char *name;
    void *between[8];
    struct {
        operation add, subtract;
    } *numbers;
};
WEAK extern struct type PyFloat_Type, PyLong_Type;

/* These measure on behalf of the user's code. */
static const char *const MEASURING_MODULES[] = {"timeit", "IPython.core.magics.execution", NULL};

static operation subtract_floats, subtract_integers, subtract_dates, add_floats, add_integers;
bool is_printing_unix_time;

bool is_measuring_module(const char *module) {
    return module && (starts_with_any(module, MEASURING_MODULES) || is_own_module(module));
}

/* It is kept out of its caller, because a reading should not need its stack. */
__attribute__((noinline)) static bool is_own_program(void) {
    char path[PATH_MAX] = {0}, absolute[PATH_MAX];
    return KERNEL(readlinkat, AT_FDCWD, "/proc/self/exe", path, PATH_MAX - 1) > 0 &&
           resolve_own_path(AT_FDCWD, path, absolute);
}

/* `has_fraction` is false for time(), with which programs seed generators and write logs. */
bool is_measuring_program(bool has_fraction) {
    static bool is_known, is_own;
    if (!is_known)
        is_own = is_own_program();
    is_known = true;
    return is_printing_unix_time || (has_fraction && (is_own || (is_bash() && &executing && executing)));
}

static void note(char kind, const char *text) {
    (settings()->has_image ? append_in_image : append)(kind, text);
}

void note_duration(int64_t length_ns) {
    static int64_t shortest_ms = INT64_MAX;
    char text[24];
    if (length_ns / MILLISECOND >= shortest_ms)
        return;
    snprintf(text, sizeof text, "%ld", shortest_ms = length_ns / MILLISECOND);
    note('I', text);
}

/* A process without the starter has no such module. */
#define TELL_STARTER(...) \
    ({ \
        if (settings()->has_image) \
            load_python_watcher(); \
        object *module = PyImport_ImportModule("_starter.durations"); \
        object *result = module ? PyObject_CallMethod(module, __VA_ARGS__) : NULL; \
        result ? Py_DecRef(result) : PyErr_Clear(); \
        Py_DecRef(module); \
    })

/* Returns by how much a reading of the wall clock or the monotonic clock was multiplied to give this, or 0. */
static double find_scale(double number) {
    double started_s = settings()->started_ns / SECOND, wall_s = (double)wall_now_ns() / SECOND + 1;
    double steady_s = (double)(UPTIME + job()->elapsed_ns + MILLISECOND) / SECOND;
    for (double scale = 1; scale <= SECOND && number >= scale * UPTIME / SECOND; scale *= 1000) {
        double seconds = number / scale;
        if ((started_s <= seconds && seconds <= wall_s) || (UPTIME / SECOND < seconds && seconds <= steady_s))
            return scale;
    }
    return 0;
}

static double to_double(object *number) {
    int overflow;
    if (number->type == &PyLong_Type)
        return PyLong_AsLongLongAndOverflow(number, &overflow);
    return number->type == &PyFloat_Type ? PyFloat_AsDouble(number) : 0;
}

/* Examines `left + right`. In a difference of two readings, one of them is negative. */
static void examine_sum(double left, double right) {
    static bool is_explained;
    double left_scale = find_scale(__builtin_fabs(left)), right_scale = find_scale(__builtin_fabs(right));
    if (!(left_scale || right_scale) || !is_measuring_module(running_module()))
        return;
    if (!is_explained)
        note('Y', "");
    is_explained = true;
    if (left_scale == right_scale && (left < 0) != (right < 0))
        TELL_STARTER("note_numbers", "d", __builtin_fabs(left + right) / left_scale);
}

#define WATCHED(plain, sign) \
    static object *watch_##plain(object *left, object *right) { \
        examine_sum(to_double(left), sign to_double(right)); \
        return plain(left, right); \
    }
WATCHED(subtract_floats, -)
WATCHED(subtract_integers, -)
WATCHED(add_floats, +)
WATCHED(add_integers, +)

static object *watch_dates(object *later, object *earlier) {
    double started_s = (double)settings()->started_ns / SECOND, now_s = (double)wall_now_ns() / SECOND;
    if (later->type == earlier->type && is_measuring_module(running_module()))
        TELL_STARTER("note_dates", "OOdd", later, earlier, started_s, now_s);
    return subtract_dates(later, earlier);
}

/* The name shows whether the type has the usual layout, which it lacks in a Python without the GIL. */
#define WATCH(type, type_name, slot, plain, watched) \
    if (!plain && (type) && !strcmp((type)->name, type_name)) { \
        plain = (type)->numbers->slot; \
        (type)->numbers->slot = watched; \
    }

static void watch_arithmetic(void) {
    object *module = PyDict_GetItemString(PyImport_GetModuleDict(), "_datetime");
    struct type *datetime = module ? (void *)PyDict_GetItemString(PyModule_GetDict(module), "datetime") : NULL;
    struct type *floats = &PyFloat_Type, *integers = &PyLong_Type;
    WATCH(floats, "float", subtract, subtract_floats, watch_subtract_floats)
    WATCH(floats, "float", add, add_floats, watch_add_floats)
    WATCH(integers, "int", subtract, subtract_integers, watch_subtract_integers)
    WATCH(integers, "int", add, add_integers, watch_add_integers)
    WATCH(datetime, "datetime.datetime", subtract, subtract_dates, watch_dates)
}

static int examine_running_code(void *unused) {
    TELL_STARTER("examine_running_code", NULL);
    return 0;
}

/* Takes a simulated reading of the measuring code. */
void watch_reading(enum reading_kind kind) {
    static int64_t processor_count, monotonic_count, count, previous_ns;
    int64_t now_ns = job()->elapsed_ns;
    if (kind == PROCESSOR_READING) {
        if (processor_count++)
            note_duration(0);
    } else if (is_python()) {
        if (kind == MONOTONIC_READING && settings()->has_image && !is_asked_by_python())
            return;
        watch_arithmetic();
        if (kind == MONOTONIC_READING && ++monotonic_count == 2)
            note('J', "");
        /* After a loop, only this version subtracts numbers without asking their type even the first time. */
        if (count++ && &Py_Version && Py_Version >> 16 == 0x030B)
            Py_AddPendingCall(examine_running_code, NULL);
    } else {
        int64_t earlier_ns = is_printing_unix_time ? atomic_exchange(&job()->unix_time_read_ns, now_ns) : previous_ns;
        if (earlier_ns || is_bash())
            note_duration(now_ns - earlier_ns);
        previous_ns = now_ns;
    }
}

ON_LOAD void begin(int count, char **words) {
    /* With these, `date` converts a given time, although it reads the clock too. */
    static const char *const GIVING[] = {"-d", "-ud", "--date", "-f", "--file", "-r", "--reference", NULL};
    bool has_format = false, is_given = false, names_now = false;
    for (int index = 1; index < count && !strcmp(basename(words[0]), "date"); index++) {
        has_format |= !strncmp(words[index], "+%s", 3);
        is_given |= starts_with_any(words[index], GIVING);
        names_now |= strstr(words[index], "now") != NULL;
    }
    is_printing_unix_time = has_format && (names_now || !is_given);
}

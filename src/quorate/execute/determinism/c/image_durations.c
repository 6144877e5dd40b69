/* Decides whose readings of the clock are measurements in a container. Tools log their times in passing, so only these
   count: the user's scripts, programs that are not of the image, and programs that exist to measure. A script is the
   user's if it was sent, or lies outside the places where an image has installed software.

   A container has no starter to keep a journal. The entries of durations.c go to DURATIONS, for the supervisor. */
#include "shim.h"

#include <stdio.h>

#define DURATIONS SHARED_FOLDER "/.pins-durations" /* sandbox/durations.py reads it */
#define FILE_INPUT 257 /* Py_file_input */
/* The functions that give bash's variables their values read the clock within so many bytes. */
#define GETTER_BYTES 64

WEAK object *PyImport_AddModule(const char *);
WEAK object *PyImport_GetModuleDict(void);
WEAK object *PyDict_GetItemString(object *, const char *);
WEAK extern struct type PyCFunction_Type;
WEAK object *PyModule_GetDict(object *);
WEAK object *PyRun_StringFlags(const char *, int, object *, object *, void *);
WEAK int PyModule_AddStringConstant(object *, const char *, const char *);
WEAK void Py_DecRef(object *);
WEAK void PyErr_Clear(void);

/* The beginning of bash's SHELL_VAR. */
struct variable {
    char *name, *value, *exported, *getter;
};
WEAK struct variable *var_lookup(const char *, void *);
WEAK extern void *global_variables;
WEAK extern char *the_printed_command_except_trap;
WEAK extern int executing;

static const char *const TIMERS[] = {"time", "hyperfine", "multitime", NULL};
static const char *const SOFTWARE_FOLDERS[] = {"/usr/", "/opt/", "/lib", "/sbin/", "/etc/", "/nix/", "/gnu/", NULL};
static const char *const COMPARISONS[] = {"[ ", "[[ ", "test ", NULL};

#pragma clang diagnostic ignored "-Wc23-extensions"
static const char PYTHON_WATCHER[] = {
#embed "../../../guest/starter/durations.py"
    , 0};
/* What that module needs of its package. */
static const char PYTHON_PACKAGE[] = "import sys\n"
                                     "is_worker, note = False, None\n"
                                     "def append(kind, text):\n"
                                     "    with open('" DURATIONS "', 'ab', 0) as file:\n"
                                     "        file.write((kind + '\\0' + text + '\\0').encode())\n"
                                     "durations = sys.modules['_starter.durations'] = type(sys)('_starter.durations')\n"
                                     "durations.__package__, __path__ = '_starter', []\n"
                                     "exec(source, vars(durations))\n";

void append_in_image(char kind, const char *text) {
    KERNEL(close, KERNEL(openat, AT_FDCWD, DURATIONS, O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    append_to(DURATIONS, kind, text);
}

void load_python_watcher(void) {
    static bool is_loaded;
    if (is_loaded)
        return;
    is_loaded = true;
    object *package = PyImport_AddModule("_starter");
    object *names = package && !PyModule_AddStringConstant(package, "source", PYTHON_WATCHER)
                        ? PyModule_GetDict(package)
                        : NULL;
    object *result = names ? PyRun_StringFlags(PYTHON_PACKAGE, FILE_INPUT, names, names, NULL) : NULL;
    result ? Py_DecRef(result) : PyErr_Clear();
}

static bool runs_own_r_code;

/* R reads the clock before its system profile, which runs the file that R_TESTS names. scripts/shim.py takes R_WATCHER
   from the starter. */
static void load_r_watcher(void) {
    char path[32];
    long file = nameless_file(O_CLOEXEC);
    snprintf(path, sizeof path, "/proc/self/fd/%ld", file);
    if (KERNEL(write, file, R_WATCHER, sizeof R_WATCHER - 1) == sizeof R_WATCHER - 1)
        setenv("R_TESTS", path, false);
}

static PER_THREAD bool is_asking;

#define ASKING(name) \
    static object *(*plain_##name)(object *, object *); \
    static object *ask_##name(object *module, object *arguments) { \
        is_asking = true; \
        object *result = plain_##name(module, arguments); \
        is_asking = false; \
        return result; \
    }
ASKING(monotonic)
ASKING(monotonic_ns)
ASKING(perf_counter)
ASKING(perf_counter_ns)

static void wrap(object *names, const char *name, __typeof__(plain_monotonic) *plain, void *asking) {
    struct builtin *found = (void *)PyDict_GetItemString(names, name);
    if (found && found->head[1] == &PyCFunction_Type && !strcmp(found->method->name, name)) {
        *plain = found->method->function;
        found->method->function = asking;
    }
}

/* Whether Python's code has asked for this reading of the monotonic clock. If the interpreter was built with a recent
   glibc, each of its locks reads that clock too. The first reading cannot be told apart, and counts. */
bool is_asked_by_python(void) {
    static bool is_wrapped;
    if (is_wrapped)
        return is_asking;
    is_wrapped = true;
    object *module = PyDict_GetItemString(PyImport_GetModuleDict(), "time");
    object *names = module ? PyModule_GetDict(module) : NULL;
#define WRAP(name) wrap(names, #name, &plain_##name, ask_##name)
    if (names)
        WRAP(monotonic), WRAP(monotonic_ns), WRAP(perf_counter), WRAP(perf_counter_ns);
    return true;
}

static bool is_of_image(const char *path) {
    struct stat real;
    return !KERNEL(newfstatat, AT_FDCWD, path, &real, 0) && S_ISREG(real.st_mode) && is_from_archive(&real);
}

bool is_installed(const char *path) {
    if (strstr(path, "/lib/python3") || strstr(path, "/site-packages/") || strstr(path, "/dist-packages/"))
        return true;
    bool is_in_folder = starts_with_any(path, SOFTWARE_FOLDERS) && strncmp(path, "/usr/src/", strlen("/usr/src/"));
    return (is_in_folder || strstr(path, "/bin/")) && is_of_image(path);
}

/* Whether the first argument of the process, besides options, is an installed script. */
__attribute__((noinline)) static bool runs_installed_script(long process) {
    char path[32], words[PATH_MAX] = {0};
    snprintf(path, sizeof path, "/proc/%ld/cmdline", process);
    long file = KERNEL(openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC);
    KERNEL(read, file, words, sizeof words - 2);
    KERNEL(close, file);
    const char *word = words + strlen(words) + 1;
    for (; *word == '-'; word += strlen(word) + 1)
        if (word[1] >= 'a' && word[strlen(word) - 1] == 'o' && word[strlen(word) + 1])
            word += strlen(word) + 1; /* the value of bash's -o, as in -euo pipefail */
    return is_of_image(word) && is_installed(word); /* after -c or -e, the word is code */
}

static bool is_timeit_command;

bool is_repeating_timer(void) {
    return is_timeit_command || !strcmp(program_invocation_short_name, "hyperfine");
}

static bool is_timer(void) {
    for (const char *const *name = TIMERS; *name; name++)
        if (!strcmp(program_invocation_short_name, *name))
            return true;
    return false;
}

/* Real figures would make the copies differ, so that the user could not accept the simulated clock. */
void hide_child_usage(struct rusage *usage) {
    if (usage && settings()->has_image && is_timer())
        *usage = (struct rusage){0};
}

static bool is_getter_of(const char *name, void *caller) {
    struct variable *found = var_lookup(name, global_variables);
    return found && found->getter && (uintptr_t)caller - (uintptr_t)found->getter < GETTER_BYTES;
}

/* Whether bash's present command only sets a deadline, or checks it. */
static bool is_for_timeout(void) {
    const char *command = &the_printed_command_except_trap ? the_printed_command_except_trap : NULL;
    if (!command)
        return false;
    bool is_compared = starts_with_any(command, COMPARISONS) || (!strncmp(command, "((", 2) && strpbrk(command, "<>"));
    return is_compared || strstr(command, "SECONDS+") || strstr(command, "SECONDS +");
}

static void note_unix_time(void) {
    int64_t now_ns = job()->elapsed_ns + 1, earlier_ns = atomic_exchange(&job()->unix_time_read_ns, now_ns);
    if (earlier_ns)
        note_duration(now_ns - earlier_ns);
}

/* bash also reads the clock for its seeds, for timeouts, and when SECONDS is set. Only `time` and `times` ask for the
   processor's. */
static void watch_bash(enum reading_kind kind, void *caller) {
    static int64_t previous_ns;
    if (kind == PROCESSOR_READING)
        note_duration(0);
    else if (is_for_timeout())
        return;
    else if (is_getter_of("SECONDS", caller))
        note_duration(job()->elapsed_ns - previous_ns);
    else if (is_getter_of("EPOCHREALTIME", caller) || is_getter_of("EPOCHSECONDS", caller))
        note_unix_time();
    previous_ns = job()->elapsed_ns;
}

/* Takes a reading of any program but Python. Returns whether it is left to watch_reading(). */
bool watch_image_program(enum reading_kind kind, bool has_fraction, void *caller) {
    static enum { UNKNOWN, TOOL, BASH, DATE, TIMER, OWN } role;
    if (role == UNKNOWN) {
        if (runs_own_r_code) /* R itself is a tool, so only its watcher records durations */
            load_r_watcher();
        if (var_lookup && &global_variables && &executing)
            role = runs_installed_script(KERNEL(getpid, 0)) ? TOOL : BASH;
        else if (!strncmp(program_invocation_short_name, "perl", 4))
            role = runs_installed_script(KERNEL(getpid, 0)) ? TOOL : OWN;
        else if (is_timer()) /* whoever has started it, because an entry point may only pass on the user's command */
            role = TIMER;
        else if (is_printing_unix_time)
            role = runs_installed_script(KERNEL(getppid, 0)) ? TOOL : DATE;
        else
            role = is_of_image("/proc/self/exe") ? TOOL : OWN;
    }
    if (role == BASH && executing)
        watch_bash(kind, caller);
    else if (role == DATE)
        note_unix_time();
    else if (role == TIMER)
        note_duration(0);
    return role == OWN && has_fraction;
}

ON_LOAD void begin(int count, char **words) {
    for (int index = 2; index < count && settings()->has_image && is_python(); index++)
        is_timeit_command |= !strcmp(words[index - 1], "-m") && !strcmp(words[index], "timeit");
    if (is_timeit_command)
        note_duration(0);
    runs_own_r_code = count && settings()->has_image && !strcmp(basename(words[0]), "R");
    for (int index = 1; index < count && runs_own_r_code; index++)
        runs_own_r_code = strncmp(words[index], "--file=", 7) || !is_installed(words[index] + 7);
}

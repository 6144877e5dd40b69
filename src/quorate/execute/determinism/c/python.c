/* What the shim knows of CPython 3.6 and newer. In any other program, these weak symbols are null. */
#include "shim.h"

#include <link.h>

WEAK void *PyThreadState_GetUnchecked(void);
WEAK void *_PyThreadState_UncheckedGet(void); /* its name up to 3.12 */
WEAK void *PyGILState_GetThisThreadState(void);
WEAK object *PyEval_GetGlobals(void);
WEAK object *PyDict_GetItemString(object *, const char *);
WEAK const char *PyUnicode_AsUTF8(object *);
WEAK void PyErr_Clear(void);
WEAK int Py_IsInitialized(void);
WEAK int PySys_AddAuditHook(int (*)(const char *, object *, void *), void *);
WEAK object *PySys_GetObject(const char *);
WEAK object *PyObject_CallFunction(object *, const char *, ...);
WEAK void Py_DecRef(object *);
WEAK object *PyLong_FromVoidPtr(void *);
WEAK object *PyTuple_GetItem(object *, ssize_t);

#define THREAD_STATE (PyThreadState_GetUnchecked ?: _PyThreadState_UncheckedGet)

static const char *const FILE_EVENTS[] = {"open",        "os.",       "glob.",       "pathlib.", "sqlite3.",
                                          "subprocess.", "tempfile.", "webbrowser.", NULL};

static const struct link_map *interpreter;

/* A file's code lies between its base and its dynamic section. */
static bool holds(const struct link_map *file, void *code) {
    return file && file->l_addr <= (uintptr_t)code && code < (void *)file->l_ld;
}

/* Unlike dladdr, it takes no lock. A thread that loads a library may be waiting for this one. */
static const struct link_map *file_with(void *code) {
    const struct link_map *file = _r_debug.r_map;
    while (file && !holds(file, code))
        file = file->l_next;
    return file;
}

bool is_python(void) {
    return PyThreadState_GetUnchecked || _PyThreadState_UncheckedGet;
}

bool is_interpreter(void *caller) {
    return holds(interpreter, caller);
}

/* Whether the starter records this kind of call, so that the shim must not. Before 3.8 there are no audit events, and
   the starter sees only what a script lists or looks for. */
bool is_audited(char kind, void *caller) {
    return is_interpreter(caller) && (PySys_AddAuditHook || kind == 'L' || kind == 'S');
}

/* Whether the caller is compiled code that a Python script has loaded. In another program, such as R, every thread but
   the first counts as a library: some sleep in a loop, which must not move the job's clock. */
bool is_library(void *caller) {
    return is_python() ? !is_interpreter(caller) : is_side_thread && !settings()->has_image;
}

bool is_in_file(void *caller, const char *part_of_path) {
    const struct link_map *file = file_with(caller);
    return file && strstr(file->l_name, part_of_path);
}

bool is_glibc(void *caller) {
    const struct link_map *file = file_with(caller);
    return file && strstr(file->l_name, "/libc.so");
}

/* Such as `select`. */
bool is_standard_module(void *caller) {
    const struct link_map *file = file_with(caller);
    return file && strstr(file->l_name, "/lib-dynload/");
}

/* NULL if the thread is inside a wait of the interpreter. Empty if there is no module. */
const char *running_module(void) {
    if (!is_python())
        return "";
    void *state = THREAD_STATE();
    /* Before 3.12, it is the state of whichever thread holds the GIL. */
    if (!state || (!PyThreadState_GetUnchecked && state != PyGILState_GetThisThreadState()))
        return NULL;
    object *globals = PyEval_GetGlobals();
    object *name = globals ? PyDict_GetItemString(globals, "__name__") : NULL;
    const char *text = name ? PyUnicode_AsUTF8(name) : "";
    if (!text)
        PyErr_Clear();
    return text ?: "";
}

/* Whether the running module, which has this name, is the user's. A cell of a notebook has no file. */
bool is_own_module(const char *module) {
    static const char *const LIBRARY_FOLDERS[] = {"/usr/", "/tmp/.", NULL};
    object *globals = PyEval_GetGlobals();
    object *file = globals ? PyDict_GetItemString(globals, "__file__") : NULL;
    const char *path = file ? PyUnicode_AsUTF8(file) : NULL;
    if (file && !path)
        PyErr_Clear();
    if (path && settings()->has_image)
        return !is_installed(path);
    return path ? !starts_with_any(path, LIBRARY_FOLDERS) : !strcmp(module, "__main__");
}

static struct method *id_method;
static object *(*audited_id)(object *, object *);
static bool has_other_hooks;

static object *silent_id(object *module, object *value) {
    return PyLong_FromVoidPtr(value);
}

/* While any audit hook exists, id() builds an event, and `copy` calls it for each object. So it raises
   none until the script adds a hook of its own. */
static void silence_id(struct builtin *id) {
    if (id && !id_method && !has_other_hooks && !strcmp(id->method->name, "id")) {
        id_method = id->method;
        audited_id = id_method->function;
        id_method->function = silent_id;
    }
}

static void restore_id(void) {
    has_other_hooks = true;
    if (id_method)
        id_method->function = audited_id;
}

/* Hands events about files to the starter. An audit hook in Python would slow down every other event too. */
static int audit(const char *event, object *arguments, void *unused) {
    if (*event == 'j' && !strcmp(event, "job.id"))
        silence_id((struct builtin *)PyTuple_GetItem(arguments, 0));
    if (*event == 's' && !strcmp(event, "sys.addaudithook"))
        restore_id();
    if (*event == 'j' && !strcmp(event, "job.script")) /* the starter has forked, and only waits */
        is_main_process = true;
    if (*event == 'j' && !strcmp(event, "job.calls"))
        return add_call_functions(arguments);
    if (*event == 'j' && !strcmp(event, "job.service"))
        return add_service_functions(arguments);
    object *hook = starts_with_any(event, FILE_EVENTS) && Py_IsInitialized() ? PySys_GetObject("_job_audit") : NULL;
    if (!hook)
        return 0;
    object *result = PyObject_CallFunction(hook, "sO", event, arguments);
    Py_DecRef(result);
    return result ? 0 : -1;
}

ON_LOAD void begin(void) {
    if (is_python())
        interpreter = file_with(THREAD_STATE);
    if (is_python() && PySys_AddAuditHook)
        PySys_AddAuditHook(audit, NULL);
}

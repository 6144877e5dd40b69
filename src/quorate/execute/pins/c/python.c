/* What the shim knows of CPython 3.13 and newer. In any other program, these weak symbols are null. */
#include "shim.h"

#include <link.h>

WEAK void *PyThreadState_GetUnchecked(void);
WEAK object *PyEval_GetGlobals(void);
WEAK object *PyDict_GetItemString(object *, const char *);
WEAK const char *PyUnicode_AsUTF8(object *);
WEAK void PyErr_Clear(void);
WEAK int Py_IsInitialized(void);
WEAK int PySys_AddAuditHook(int (*)(const char *, object *, void *), void *);
WEAK object *PySys_GetObject(const char *);
WEAK object *PyObject_CallFunction(object *, const char *, ...);
WEAK void Py_DecRef(object *);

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

bool is_interpreter(void *caller) {
    return holds(interpreter, caller);
}

/* Whether the caller is compiled code that a Python script has loaded. */
bool is_library(void *caller) {
    return PyThreadState_GetUnchecked && !is_interpreter(caller);
}

/* Such as `select`. */
bool is_standard_module(void *caller) {
    const struct link_map *file = file_with(caller);
    return file && strstr(file->l_name, "/lib-dynload/");
}

/* NULL if the thread is inside a wait of the interpreter. Empty if there is no module. */
const char *running_module(void) {
    if (!PyThreadState_GetUnchecked)
        return "";
    if (!PyThreadState_GetUnchecked())
        return NULL;
    object *globals = PyEval_GetGlobals();
    object *name = globals ? PyDict_GetItemString(globals, "__name__") : NULL;
    const char *text = name ? PyUnicode_AsUTF8(name) : "";
    if (!text)
        PyErr_Clear();
    return text ?: "";
}

/* Hands events about files to the starter. An audit hook in Python would slow down each id(). */
static int audit(const char *event, object *arguments, void *unused) {
    if (*event == 'j' && !strcmp(event, "job.script")) /* the starter has forked, and only waits */
        is_main_process = true;
    if (*event == 'j' && !strcmp(event, "job.calls"))
        return add_call_functions(arguments);
    object *hook = starts_with_any(event, FILE_EVENTS) && Py_IsInitialized() ? PySys_GetObject("_job_audit") : NULL;
    if (!hook)
        return 0;
    object *result = PyObject_CallFunction(hook, "sO", event, arguments);
    Py_DecRef(result);
    return result ? 0 : -1;
}

ON_LOAD void begin(void) {
    if (PyThreadState_GetUnchecked) {
        interpreter = file_with(PyThreadState_GetUnchecked);
        PySys_AddAuditHook(audit, NULL);
    }
}

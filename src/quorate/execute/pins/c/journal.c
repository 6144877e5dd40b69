/* Compiled libraries use files without Python's audit events. If the starter has made a journal, this appends
   "KIND\0/absolute/path\0" to it. The kinds: R, read but missing; S, looked for but missing; W, written anew;
   M, a new folder; L, a listed folder. */
#include "shim.h"

#include <dirent.h>
#include <stdio.h>

#define JOURNAL "/tmp/.journal"

static const char *const SYSTEM_FOLDERS[] = {"/usr/", "/proc/", "/sys/", "/dev/", "/tmp/.", NULL};

static long path_of(int folder, char *path) {
    char link[32];
    if (folder == AT_FDCWD)
        return KERNEL(getcwd, path, PATH_MAX) - 1;
    snprintf(link, sizeof link, "/proc/self/fd/%d", folder);
    return KERNEL(readlinkat, AT_FDCWD, link, path, PATH_MAX);
}

void record(char kind, int folder, const char *path, void *caller) {
    if (is_interpreter(caller) || !path || !*path || settings()->has_image)
        return;
    char entry[2 + PATH_MAX] = {kind};
    char *absolute = entry + 2;
    long length = *path == '/' ? 0 : path_of(folder, absolute);
    if (length < 0 || length + strlen(path) + 2 > PATH_MAX)
        return;
    if (length > 1)
        absolute[length++] = '/';
    char *end = stpcpy(absolute + length, path) + 1;
    if (starts_with_any(absolute, SYSTEM_FOLDERS))
        return;
    long journal = KERNEL(openat, AT_FDCWD, JOURNAL, O_WRONLY | O_APPEND | O_CLOEXEC);
    if (journal >= 0) {
        KERNEL(write, journal, entry, end - entry);
        KERNEL(close, journal);
    }
}

long record_if_missing(long result, int folder, const char *path, void *caller) {
    if (result == -ENOENT)
        record('S', folder, path, caller);
    return with_errno(result);
}

EXPORT int access(const char *path, int mode) {
    return record_if_missing(KERNEL(faccessat, AT_FDCWD, path, mode), AT_FDCWD, path, CALLER);
}

EXPORT char *realpath(const char *path, char *resolved) {
    char *result = NEXT(realpath)(path, resolved);
    if (!result)
        record_if_missing(-errno, AT_FDCWD, path, CALLER);
    return result;
}

EXPORT int mkdir(const char *path, mode_t mode) {
    record('M', AT_FDCWD, path, CALLER);
    return mkdirat(AT_FDCWD, path, mode);
}

EXPORT int rename(const char *from, const char *to) {
    record('W', AT_FDCWD, to, CALLER);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

EXPORT DIR *fdopendir(int folder) {
    record('L', folder, ".", CALLER);
    return NEXT(fdopendir)(folder);
}

static DIR *pinned_opendir(const char *path) {
    record('L', AT_FDCWD, path, CALLER);
    int file = with_errno(KERNEL(openat, AT_FDCWD, path, O_RDONLY | O_NONBLOCK | O_DIRECTORY | O_CLOEXEC));
    DIR *folder = file < 0 ? NULL : NEXT(fdopendir)(file);
    if (file >= 0 && !folder)
        KERNEL(close, file);
    return folder;
}

ON_LOAD void begin(void) {
    redirect("opendir", pinned_opendir); /* glob and scandir use it too */
}

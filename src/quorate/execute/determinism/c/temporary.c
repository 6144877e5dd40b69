/* glibc makes the names of temporary files from the real clock. These come from the thread's random numbers. */
#include "shim.h"

#define BLANK "XXXXXX"
#define BLANK_LENGTH 6

static int create(char *path, int suffix_length, int flags) {
    static const char LETTERS[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
    long start = strlen(path) - suffix_length - BLANK_LENGTH;
    if (suffix_length < 0 || start < 0 || strncmp(path + start, BLANK, BLANK_LENGTH))
        return with_errno(-EINVAL);
    flags = (flags & ~O_ACCMODE) | O_RDWR | O_CREAT | O_EXCL;
    for (;;) {
        struct key drawn = draw_key(NUMBERS);
        for (int index = 0; index < BLANK_LENGTH; index++)
            path[start + index] = LETTERS[drawn.words[index] % strlen(LETTERS)];
        int result = flags & O_DIRECTORY ? mkdir(path, 0700) : open_file(AT_FDCWD, path, flags, 0600, CALLER);
        if (result >= 0 || errno != EEXIST)
            return result;
    }
}

static int pinned_mkstemp(char *path) {
    return create(path, 0, 0);
}

static int pinned_mkostemp(char *path, int flags) {
    return create(path, 0, flags);
}

static int pinned_mkstemps(char *path, int suffix_length) {
    return create(path, suffix_length, 0);
}

static char *pinned_mkdtemp(char *path) {
    return create(path, 0, O_DIRECTORY) ? NULL : path;
}

ON_LOAD void begin(void) {
    redirect("mkstemp", pinned_mkstemp);
    redirect("mkostemp", pinned_mkostemp);
    redirect("mkstemps", pinned_mkstemps);
    redirect("mkostemps", create);
    redirect("mkdtemp", pinned_mkdtemp);
}

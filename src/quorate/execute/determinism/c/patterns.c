/* Records the patterns that bash and glob(3) expand. The listings that they cause would ask for whole folders. */
#include "shim.h"

#include <glob.h>

WEAK char **glob_filename(char *pattern, int flags);
WEAK extern int glob_ignore_case;

PER_THREAD bool is_matching_pattern;

EXPORT int glob(const char *pattern, int flags, int (*on_error)(const char *, int), glob_t *found) {
    if (flags & GLOB_ALTDIRFUNC) /* programs built before glibc 2.27 may leave gl_lstat unset */
        found->gl_lstat = found->gl_stat;
    is_matching_pattern = !is_python() && !(flags & (GLOB_BRACE | GLOB_NOESCAPE | GLOB_PERIOD)) && *pattern != '~';
    if (is_matching_pattern && strpbrk(pattern, "*?[")) /* glob looks a plain name up with stat */
        record('G', AT_FDCWD, pattern, CALLER);
    int result = NEXT(glob)(pattern, flags, on_error, found);
    is_matching_pattern = false;
    return result;
}

static uint8_t original_start[JUMP_BYTES];

/* bash has one thread, so the function can be put back for the time of the call. */
static char **glob_of_bash(char *pattern, int flags) {
    is_matching_pattern = !glob_ignore_case;
    if (is_matching_pattern)
        record('G', AT_FDCWD, pattern, NULL);
    write_code((char *)glob_filename, original_start, JUMP_BYTES);
    char **names = glob_filename(pattern, flags);
    overwrite((char *)glob_filename, glob_of_bash);
    is_matching_pattern = false;
    return names;
}

ON_LOAD void begin(void) {
    if (is_bash() && glob_filename && &glob_ignore_case) {
        memcpy(original_start, (void *)glob_filename, JUMP_BYTES);
        overwrite((char *)glob_filename, glob_of_bash);
    }
}

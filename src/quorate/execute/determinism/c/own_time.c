/* The wall clock as the user's own code uses it. Scripts name files by the time, and rely on their computing to take
   some. On the job's clock it takes none, so one result would replace the other.

   Writing a file that is named by the present second therefore moves the wall clock by a second. A jump of a minute
   would end loops that work against a deadline, so a file that is named by the minute is only watched. The journal
   gets these kinds:

     T  the user's code has read the wall clock
     O  a file of this run was replaced, under a name that was made anew from the present minute */
#include "shim.h"

#include <stdio.h>
#include <wchar.h>

/* The starter looks for these paths: R before the user's code reads the clock, and any language after it has seeded a
   generator with the present second. */
#define OWN_READING "/dev/job/clock"
#define SECOND_USED "/dev/job/second"
#define SEPARATOR_BYTES_MAX 3

static PER_THREAD bool is_reading_announced;
static bool has_read;

/* `module` is that of running_module(). A shell script reads the clock through `date`. */
bool is_own_reading(const char *module) {
    if (is_python())
        return is_own_module(module);
    bool is_own = is_reading_announced || !strcmp(program_invocation_short_name, "date");
    is_reading_announced = false;
    return is_own;
}

void note_own_reading(int64_t wall_ns) {
    job()->own_reading_ns = wall_ns;
    if (!has_read)
        append('T', "");
    has_read = true;
}

/* Several processes may use the same second, and the clock must move only once. */
static void leave_second(int64_t second) {
    bool is_simulated = !has_real_clock() && !job()->recorded_count;
    if (is_simulated && wall_now_ns() / SECOND == second && atomic_exchange(&job()->used_second, second) != second)
        job()->wall_lead_ns += SECOND;
}

void take_clock_request(const char *path) {
    if (!path || strncmp(path, "/dev/job/", 9))
        return;
    if (!strcmp(path, OWN_READING))
        is_reading_announced = true;
    else if (!strcmp(path, SECOND_USED))
        leave_second(wall_now_ns() / SECOND);
}

static bool is_digit(char letter) {
    return '0' <= letter && letter <= '9';
}

/* Whether the text begins with these numbers. Only a number behind a separator may lack its leading zero. */
static bool begins_with_numbers(const char *text, const int *numbers, int count, bool may_be_short) {
    if (text[0] == '0' + *numbers / 10 && text[1] == '0' + *numbers % 10)
        text += 2;
    else if (may_be_short && *numbers < 10 && text[0] == '0' + *numbers && !is_digit(text[1]))
        text += 1;
    else
        return false;
    if (count == 1)
        return !is_digit(*text);
    int skipped = 0;
    while (skipped < SEPARATOR_BYTES_MAX && text[skipped] && !is_digit(text[skipped]))
        skipped++;
    return begins_with_numbers(text + skipped, numbers + 1, count - 1, skipped);
}

/* `count` is 2 for hour and minute, and 3 with the second. The hour is local or UTC, and has 24 or 12 values. */
static bool has_time_of_day(const char *path, int64_t second, int count) {
    for (int form = 0; form < 4; form++) {
        int64_t shown = second + (form & 1 ? job()->zone_offset_s : 0);
        int hour = shown / 3600 % 24;
        int numbers[] = {form & 2 ? (hour + 11) % 12 + 1 : hour, shown / 60 % 60, shown % 60};
        for (const char *text = path; *text; text++)
            if (is_digit(*text) && begins_with_numbers(text, numbers, count, text == path || !is_digit(text[-1])))
                return true;
    }
    return false;
}

static bool has_unix_time(const char *path, int64_t second) {
    char digits[24];
    int length = snprintf(digits, sizeof digits, "%ld", second);
    const char *found = strstr(path, digits);
    return found && !is_digit(found[length]);
}

/* A script that takes one time stamp, and saves its progress under it again and again, loses nothing. */
static bool is_named_anew(int folder, const char *path) {
    struct stat status;
    if (KERNEL(newfstatat, folder, path, &status, 0) || !S_ISREG(status.st_mode) || !status.st_size)
        return false;
    int64_t changed_ns = written_ns(&status);
    return changed_ns && settings()->started_ns + changed_ns < job()->formatted_reading_ns;
}

void watch_name(int folder, const char *path, bool is_replaced) {
    int64_t second = job()->own_reading_ns / SECOND;
    if (!second || !path)
        return;
    char whole[2 * PATH_MAX];
    long length = *path == '/' || folder != AT_FDCWD ? 0 : MAX(0, KERNEL(getcwd, whole, PATH_MAX));
    if (length)
        whole[length - 1] = '/';
    snprintf(whole + length, PATH_MAX, "%s", path);
    if (has_time_of_day(whole, second, 3) || has_unix_time(whole, second))
        leave_second(second);
    else if (is_replaced && has_time_of_day(whole, second, 2) && is_named_anew(folder, path))
        append('O', whole);
}

static struct tm *note_calendar(const time_t *time, struct tm *fields) {
    if (!fields || !has_read || *time != job()->own_reading_ns / SECOND)
        return fields;
    if (fields->tm_gmtoff)
        job()->zone_offset_s = fields->tm_gmtoff;
    if (!is_python()) /* R and `date` have a strftime of their own */
        job()->formatted_reading_ns = job()->own_reading_ns;
    return fields;
}

EXPORT struct tm *localtime_r(const time_t *time, struct tm *fields) {
    return note_calendar(time, NEXT(localtime_r)(time, fields));
}

EXPORT struct tm *gmtime_r(const time_t *time, struct tm *fields) {
    return note_calendar(time, NEXT(gmtime_r)(time, fields));
}

/* Python's strftime. A format with seconds is for a line of a log, or for a name that the jump keeps unique. */
EXPORT size_t wcsftime(wchar_t *text, size_t size, const wchar_t *format, const struct tm *fields) {
    if (has_read && (wcsstr(format, L"%M") || wcsstr(format, L"%R")) && !wcsstr(format, L"%S"))
        job()->formatted_reading_ns = job()->own_reading_ns;
    return NEXT(wcsftime)(text, size, format, fields);
}

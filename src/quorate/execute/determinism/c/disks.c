/* The job's files lie in memory or on a disk, and the job must not see a difference. */
#include "shim.h"

#include <dirent.h>
#include <sys/statfs.h>

#define TMPFS_MAGIC 0x01021994
#define OVERLAY_MAGIC 0x794c7630
#define DISK_BYTES (1L << 40)
#define DISK_ENTRIES (1L << 20)
/* What one entry adds to the size of a folder in memory. An empty folder has the size of two. */
#define ENTRY_BYTES 20
#define COUNTED_ENTRIES_MAX 256

/* In a container, each of these may be a mount of its own. */
static const char *const WRITABLE_PLACES[] = {"/", "/work", "/tmp", "/var/tmp"};

bool is_scratch(dev_t device) {
    static _Atomic dev_t devices[COUNT(WRITABLE_PLACES)];
    struct stat status;
    job();
    if (device == scratch_device)
        return true;
    for (size_t index = 0; index < (settings()->has_image ? COUNT(devices) : 1); index++) {
        if (!devices[index] && !KERNEL(newfstatat, AT_FDCWD, WRITABLE_PLACES[index], &status))
            devices[index] = status.st_dev;
        if (device == devices[index])
            return true;
    }
    return false;
}

/* Whether this is a file of the image, or a large input of a container, that still has its date. These share a device
   with the job's own files, so only the date tells: it is whole seconds, and neither shifted nor that of a sent file. */
bool is_from_archive(const struct stat *real) {
    struct timespec date = real->st_mtim;
    bool is_sent = date.tv_sec == settings()->started_ns / SECOND;
    return settings()->has_image && !date.tv_nsec && date.tv_sec <= SHIFT_S / 2 && !is_sent;
}

/* Both counts include `.` and `..`, and are incomplete from COUNTED_ENTRIES_MAX entries on. */
struct counts {
    long entries, folders;
    bool is_overlay;
};

__attribute__((noinline)) static struct counts count_entries(int folder, const char *path) {
    char entries[2048] __attribute__((aligned(8)));
    struct counts counts = {0};
    struct statfs disk;
    long size, file = KERNEL(openat, folder, path && *path ? path : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    while (counts.entries < COUNTED_ENTRIES_MAX && (size = KERNEL(getdents64, file, entries, sizeof entries)) > 0) {
        for (long at = 0; at < size; at += ((struct dirent64 *)(entries + at))->d_reclen) {
            counts.entries++;
            counts.folders += ((struct dirent64 *)(entries + at))->d_type == DT_DIR;
        }
    }
    counts.is_overlay = settings()->has_image && !KERNEL(fstatfs, file, &disk) && disk.f_type == OVERLAY_MAGIC;
    KERNEL(close, file);
    return counts;
}

/* File systems count the links of a folder differently, and 1 means "unknown". The first shim shows a container the
   count that a folder has in memory, except in an overlay. */
nlink_t count_folder_links(int folder, const char *path) {
    if (!settings()->has_image)
        return 1;
    struct counts counts = count_entries(folder, path);
    return counts.is_overlay || counts.entries >= COUNTED_ENTRIES_MAX ? 1 : MAX(counts.folders, 1);
}

/* Python finds a new module only if the time of its folder has changed, so that time follows the number of entries. On
   a disk they must be counted, which is too slow for a large folder. There it follows the entries that the job adds. */
int64_t folder_changed_ns(int folder, const char *path, const struct stat *real) {
    bool has_count_in_size = real->st_dev == scratch_device && !settings()->has_image;
    long count = has_count_in_size ? real->st_size / ENTRY_BYTES : count_entries(folder, path).entries;
    int64_t added_ns = count < COUNTED_ENTRIES_MAX ? 0 : written_ns(real);
    return MIN(count, COUNTED_ENTRIES_MAX) * ENTRY_BYTES * MICROSECOND + added_ns;
}

void note_new_entry(int folder, const char *path) {
    const char *slash = strrchr(path, '/');
    const char *parent = !slash ? "." : slash == path ? "/" : strndupa(path, slash - path);
    struct stat status;
    struct inode *inode = KERNEL(newfstatat, folder, parent, &status) ? NULL : inode_of(&status, false);
    if (inode)
        __atomic_add_fetch(&inode->written_ns, MICROSECOND, __ATOMIC_RELAXED);
}

/* A disk gives a new file the inode of a deleted one. Call this before another process can give the file a number. */
void forget_former_file(int folder, const char *path) {
    struct stat status;
    if (!KERNEL(newfstatat, folder, path, &status, AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH))
        forget_inode(&status);
}

static long note_if_created(long result, int folder, const char *path) {
    if (result >= 0) {
        forget_former_file(folder, path);
        note_new_entry(folder, path);
    }
    return result;
}

long make_folder(int folder, const char *path, mode_t mode) {
    HOLD_INODES;
    return note_if_created(KERNEL(mkdirat, folder, path, mode), folder, path);
}

EXPORT int mkdirat(int folder, const char *path, mode_t mode) {
    return with_errno(make_folder(folder, path, mode));
}

EXPORT int symlinkat(const char *target, int folder, const char *path) {
    HOLD_INODES;
    return with_errno(note_if_created(KERNEL(symlinkat, target, folder, path), folder, path));
}

EXPORT int symlink(const char *target, const char *path) {
    return symlinkat(target, AT_FDCWD, path);
}

static int pin_disk(long result, struct statfs *disk) {
    if (!result)
        *disk = (struct statfs){
            .f_type = TMPFS_MAGIC,
            .f_bsize = PAGE,
            .f_frsize = PAGE,
            .f_blocks = DISK_BYTES / PAGE,
            .f_bfree = DISK_BYTES / PAGE,
            .f_bavail = DISK_BYTES / PAGE,
            .f_files = DISK_ENTRIES,
            .f_ffree = DISK_ENTRIES,
            .f_namelen = NAME_MAX,
            .f_flags = disk->f_flags & 0x20, /* ST_VALID, or statvfs would read the table of mounts */
        };
    return with_errno(result);
}

static int pinned_statfs(const char *path, struct statfs *disk) {
    return pin_disk(KERNEL(statfs, path, disk), disk);
}

static int pinned_fstatfs(int file, struct statfs *disk) {
    return pin_disk(KERNEL(fstatfs, file, disk), disk);
}

ON_LOAD void begin(void) {
    redirect("statfs", pinned_statfs);
    redirect("fstatfs", pinned_fstatfs);
}

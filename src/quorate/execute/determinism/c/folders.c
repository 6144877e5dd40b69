/* A folder is read in the order of its names. */
#include "shim.h"

#include <dirent.h>

/* By descriptor. A jail allows fewer. */
static struct listing {
    struct dirent64 *entries;
    size_t count, position;
} listings[4096];

static struct listing *listing_of(DIR *folder) {
    return listings + dirfd(folder) % COUNT(listings);
}

static void forget(struct listing *listing) {
    free(listing->entries);
    *listing = (struct listing){0};
}

static int by_name(const void *one, const void *other) {
    return strcmp(((const struct dirent64 *)one)->d_name, ((const struct dirent64 *)other)->d_name);
}

/* Returns an error number. What it allocates does not depend on the order of the entries. */
static int read_all(DIR *folder, struct listing *listing) {
    struct stat status;
    struct dirent64 *entry;
    for (size_t room = 0; errno = 0, entry = NEXT(readdir64)(folder);) {
        if (listing->count == room) {
            room = 2 * room + 16;
            void *larger = realloc(listing->entries, room * sizeof *entry);
            if (!larger)
                return ENOMEM;
            listing->entries = larger;
        }
        memcpy(listing->entries + listing->count++, entry, MIN(entry->d_reclen, sizeof *entry));
    }
    if (errno || with_errno(KERNEL(fstat, dirfd(folder), &status)))
        return errno;
    qsort(listing->entries, listing->count, sizeof *entry, by_name);
    /* The folders of libraries would fill the table of inodes. */
    bool is_own = is_scratch(status.st_dev) && !is_from_archive(&status);
    for (entry = listing->entries; entry < listing->entries + listing->count; entry++) {
        struct stat real;
        bool is_input = entry->d_type == DT_LNK && find_input(dirfd(folder), entry->d_name, AT_SYMLINK_NOFOLLOW, &real);
        entry->d_type = is_input ? DT_REG : entry->d_type;
        entry->d_ino = is_input ? inode_number(real.st_dev, real.st_ino, true)
                                : inode_number(status.st_dev, entry->d_ino, is_own);
    }
    return 0;
}

EXPORT struct dirent64 *readdir64(DIR *folder) {
    struct listing *listing = listing_of(folder);
    int before = errno;
    int error = listing->entries ? 0 : read_all(folder, listing);
    if (error)
        forget(listing);
    errno = error ?: before;
    return listing->position < listing->count ? listing->entries + listing->position++ : NULL;
}

EXPORT struct dirent *readdir(DIR *folder) {
    return (struct dirent *)readdir64(folder);
}

EXPORT long telldir(DIR *folder) {
    return listing_of(folder)->position;
}

EXPORT void seekdir(DIR *folder, long position) {
    listing_of(folder)->position = position;
}

EXPORT void rewinddir(DIR *folder) {
    forget(listing_of(folder));
    NEXT(rewinddir)(folder);
}

EXPORT int closedir(DIR *folder) {
    if (folder)
        forget(listing_of(folder));
    return NEXT(closedir)(folder);
}

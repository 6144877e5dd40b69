/* Finds and replaces functions of glibc. dlsym would allocate, and before glibc 2.34 it needs a library that small
   images lack. */
#include "shim.h"

#include <link.h>

#define OLDER_VERSION 0x8000

static const void *table_of(const struct link_map *file, long tag) {
    for (const Elf64_Dyn *entry = file->l_ld; entry->d_tag; entry++)
        if (entry->d_tag == tag)
            return (void *)entry->d_un.d_ptr;
    return NULL;
}

/* The newest version of the function, by the GNU hash table. */
static char *function_in(const struct link_map *file, const char *name) {
    if (!strstr(file->l_name, "/libc.so") && !strstr(file->l_name, "/libpthread.so"))
        return NULL;
    const struct {
        uint32_t bucket_count, first_symbol, filter_size, filter_shift;
        uint64_t filter[];
    } *table = table_of(file, DT_GNU_HASH);
    const Elf64_Sym *symbols = table_of(file, DT_SYMTAB);
    const Elf64_Half *versions = table_of(file, DT_VERSYM);
    const char *names = table_of(file, DT_STRTAB);
    const uint32_t *buckets = (const uint32_t *)(table->filter + table->filter_size);
    const uint32_t *chains = buckets + table->bucket_count - table->first_symbol;
    uint32_t hash = 5381;
    for (const char *letter = name; *letter; letter++)
        hash = hash * 33 + *letter;
    char *found = NULL;
    for (uint32_t index = buckets[hash % table->bucket_count]; index; index = chains[index] & 1 ? 0 : index + 1)
        if (!strcmp(names + symbols[index].st_name, name) && !(found && versions[index] & OLDER_VERSION))
            found = (char *)file->l_addr + symbols[index].st_value;
    return found;
}

void *glibc_function(const char *name) {
    char *found = NULL;
    for (const struct link_map *file = _r_debug.r_map; file && !found; file = file->l_next)
        found = function_in(file, name);
    return found;
}

void write_code(char *target, const uint8_t *code, size_t size) {
    long skipped = (long)target % PAGE;
    checked(KERNEL(mprotect, target - skipped, skipped + size, WRITABLE | PROT_EXEC));
    memcpy(target, code, size);
    KERNEL(mprotect, target - skipped, skipped + size, PROT_READ | PROT_EXEC);
}

void overwrite(char *function, void *replacement) {
    /* The short jump, because an old `open` has a second entry after 9 bytes. The far one goes through %rax. */
    long distance = (char *)replacement - (function + 5);
    bool is_near = distance == (int32_t)distance;
    uint8_t jump[JUMP_BYTES] = {is_near ? 0xe9 : 0x48, 0xb8, [10] = 0xff, 0xe0};
    if (is_near)
        memcpy(jump + 1, &distance, 4);
    else
        memcpy(jump + 2, &replacement, 8);
    write_code(function, jump, is_near ? 5 : sizeof jump);
}

/* An old glibc has some functions twice, and others not at all. */
void redirect(const char *name, void *replacement) {
    for (const struct link_map *file = _r_debug.r_map; file; file = file->l_next) {
        char *function = function_in(file, name);
        if (function)
            overwrite(function, replacement);
    }
}

/* A contract that gives each of 200 seats to the first guest who books it.

   clang --target=wasm32 -O2 -nostdlib -Wl,--no-entry,--export=quorate_arguments seats.c -o seats.wasm
   quorate contract build seats.wasm --function 'book(seat: u8, guest: bytes) -> bool' --limit arguments=64
*/

#define IMPORT(name) __attribute__((import_module("mehr"), import_name(#name)))
#define EXPORT(name) __attribute__((export_name(#name)))

IMPORT(mehr_log) void mehr_log(const void *text, unsigned size);
IMPORT(mehr_store_load) int mehr_store_load(const void *key, unsigned key_size, void *value, unsigned room);
IMPORT(mehr_store_save) void mehr_store_save(const void *key, unsigned key_size, const void *value, unsigned size);

/* The host copies arguments of type bytes into this array. */
_Alignas(8) char quorate_arguments[64];

/* Returns whether the seat was free. A seat that does not exist aborts the call. */
EXPORT(book) _Bool book(unsigned char seat, const char *guest, unsigned guest_size) {
    if (seat >= 200) {
        __builtin_trap();
    }
    if (mehr_store_load(&seat, sizeof seat, 0, 0) >= 0) {
        return 0;
    }
    mehr_store_save(&seat, sizeof seat, guest, guest_size);
    mehr_log("booked", 6);
    return 1;
}

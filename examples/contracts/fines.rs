//! A contract that collects a library's fines, and returns what a reader pays too much.
//!
//!     rustc --target wasm32-unknown-unknown --crate-type cdylib -O fines.rs
//!     quorate contract build fines.wasm --function 'due(days: u32) -> i64' --function 'pay(days: u32) -> i64'

#[link(wasm_import_module = "mehr")]
extern "C" {
    fn mehr_sender(id: *mut u8);
    fn mehr_balance(account: *const u8) -> i64;
    fn mehr_transfer(to: *const u8, amount: i64) -> i32;
    fn mehr_log(text: *const u8, size: usize);
    fn mehr_store_load(key: *const u8, key_size: usize, value: *mut u8, room: usize) -> i32;
    fn mehr_store_save(key: *const u8, key_size: usize, value: *const u8, size: usize);
}

/// The balance of this account is the deposit of the call.
static DEPOSIT: [u8; 16] = *b"quorate:deposit.";

/// Returns the fine in micro-credits. Each day after the first week counts twice.
#[no_mangle]
pub extern "C" fn due(days: u32) -> i64 {
    50 * (i64::from(days) + i64::from(days.saturating_sub(7)))
}

/// Takes the fine from the deposit, returns the change, and reports how much the caller has paid so far.
#[no_mangle]
pub extern "C" fn pay(days: u32) -> i64 {
    let fine = due(days);
    let change = unsafe { mehr_balance(DEPOSIT.as_ptr()) } - fine;
    assert!(change >= 0);

    let mut reader = [0; 16];
    let mut stored = [0; 8];
    unsafe {
        mehr_sender(reader.as_mut_ptr());
        mehr_store_load(reader.as_ptr(), reader.len(), stored.as_mut_ptr(), stored.len());
    }
    let total = i64::from_le_bytes(stored) + fine;
    stored = total.to_le_bytes();
    let event = format!("paid {} for {} days", fine, days);
    unsafe {
        mehr_store_save(reader.as_ptr(), reader.len(), stored.as_ptr(), stored.len());
        mehr_log(event.as_ptr(), event.len());
        assert_eq!(mehr_transfer(reader.as_ptr(), change), 1);
    }
    total
}

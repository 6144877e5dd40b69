//! ML-DSA-65 of libcrux and ristretto255 of curve25519-dalek, for `quorate/crypto/accelerator.py` (ADR 0169).
//!
//! The caller checks the size of each array. A function that returns false has no answer, and the caller then asks
//! OpenSSL or libsodium. Both crates choose their vector instructions at run time.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::slice::from_raw_parts;
use std::sync::OnceLock;

use curve25519_dalek::constants::RISTRETTO_BASEPOINT_POINT;
use curve25519_dalek::ristretto::{CompressedRistretto, RistrettoBasepointTable, VartimeRistrettoPrecomputation};
use curve25519_dalek::traits::VartimePrecomputedMultiscalarMul;
use curve25519_dalek::{RistrettoPoint, Scalar};
use libcrux_ml_dsa::ml_dsa_65::{self, MLDSA65Signature, MLDSA65SigningKey, MLDSA65VerificationKey};

type Bytes32 = [u8; 32];
type SigningKey = [u8; 4032];
type PublicKey = [u8; 1952];
type Signature = [u8; 3309];

/// A panic in a crate must not end a node.
fn answer<T>(out: &mut T, work: impl FnOnce() -> Option<T>) -> bool {
    catch_unwind(AssertUnwindSafe(work)).ok().flatten().map(|value| *out = value).is_some()
}

#[unsafe(no_mangle)]
pub extern "C" fn signing_key(out: &mut SigningKey, seed: &Bytes32) -> bool {
    answer(out, || Some(*ml_dsa_65::generate_key_pair(*seed).signing_key.as_ref()))
}

/// # Safety
/// `message` points to `size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn sign(out: &mut Signature, key: &SigningKey, message: *const u8, size: usize) -> bool {
    let message = unsafe { from_raw_parts(message, size) };
    answer(out, || {
        let mut randomness = [0; 32];
        getrandom::fill(&mut randomness).ok()?;
        Some(*ml_dsa_65::sign(&MLDSA65SigningKey::new(*key), message, b"", randomness).ok()?.as_ref())
    })
}

/// # Safety
/// `message` points to `size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn verify(key: &PublicKey, signature: &Signature, message: *const u8, size: usize) -> bool {
    let message = unsafe { from_raw_parts(message, size) };
    let (key, signature) = (MLDSA65VerificationKey::new(*key), MLDSA65Signature::new(*signature));
    answer(&mut (), || ml_dsa_65::verify(&key, message, b"", &signature).ok())
}

/// `H` of `quorate/crypto/commitments.py`.
fn second_generator() -> RistrettoPoint {
    let bytes = b"\x0e\x95\x4d\x03\xd7\xa7\xd2\xe1\x13\x72\x01\xdb\xee\x1d\xa8\x58\
                  \xf8\xf8\xa8\x1c\x6c\x37\x46\xd7\x35\x94\xac\x1c\x22\x06\x07\x75";
    CompressedRistretto(*bytes).decompress().expect("H is a point")
}

fn scalar(bytes: &Bytes32) -> Option<Scalar> {
    Scalar::from_canonical_bytes(*bytes).into()
}

/// vG + rH, in constant time.
#[unsafe(no_mangle)]
pub extern "C" fn commit(out: &mut Bytes32, v: &Bytes32, r: &Bytes32) -> bool {
    static TABLE: OnceLock<RistrettoBasepointTable> = OnceLock::new();
    answer(out, || {
        let table = TABLE.get_or_init(|| RistrettoBasepointTable::create(&second_generator()));
        Some((RistrettoPoint::mul_base(&scalar(v)?) + table * &scalar(r)?).compress().0)
    })
}

/// vG + rH - cP. Its time depends on the arguments, so they must be public.
#[unsafe(no_mangle)]
pub extern "C" fn commit_minus(out: &mut Bytes32, v: &Bytes32, r: &Bytes32, c: &Bytes32, p: &Bytes32) -> bool {
    static TABLES: OnceLock<VartimeRistrettoPrecomputation> = OnceLock::new();
    answer(out, || {
        let tables =
            TABLES.get_or_init(|| VartimeRistrettoPrecomputation::new([RISTRETTO_BASEPOINT_POINT, second_generator()]));
        let point = CompressedRistretto(*p).decompress()?;
        Some(tables.vartime_mixed_multiscalar_mul([scalar(v)?, scalar(r)?], [-scalar(c)?], [point]).compress().0)
    })
}

//! The native prover: one request on the input, one answer on the output.

use std::io::{Read, Result, Write, stdin, stdout};

fn main() -> Result<()> {
    let mut request = Vec::new();
    stdin().read_to_end(&mut request)?;
    stdout().write_all(&quorate_proofs::door::answer(&request))?;
    stdout().flush()
}

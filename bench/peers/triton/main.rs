//! Proves a sum of squares with Triton VM, and prints its figures as JSON. The argument is the number of turns.
//!
//! The loop uses only the arithmetic of the field, which is Triton's cheapest. Our own loop checks 64-bit integers.

use std::time::Instant;
use triton_vm::prelude::*;

fn main() {
    let turns: u64 = std::env::args().nth(1).and_then(|word| word.parse().ok()).expect("a number of turns");
    let program = triton_program!(
        push 0 read_io 1 call turn pop 1 write_io 1 halt
        turn:
            dup 0 push 0 eq skiz return
            swap 1 dup 1 dup 0 mul add swap 1
            push -1 add recurse
    );
    let input = PublicInput::new(vec![BFieldElement::new(turns)]);
    let (trace, _) = VM::trace_execution(program.clone(), input.clone(), NonDeterminism::default()).expect("a run");
    let (cycles, rows) = (trace.processor_trace.nrows(), trace.padded_height());

    let began = Instant::now();
    let (stark, claim, proof) = triton_vm::prove_program(program, input, NonDeterminism::default()).expect("a proof");
    let seconds = began.elapsed().as_secs_f64();

    assert_eq!(claim.output, [BFieldElement::new((1..=turns).map(|n| n * n).sum())]);
    assert!(triton_vm::verify(stark, &claim, &proof));
    println!(r#"{{"cycles": {cycles}, "rows": {rows}, "seconds": {seconds}}}"#);
}

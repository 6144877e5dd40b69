"""The native prover and the shipped verifier beside Miden VM, on the three algorithms of `contract_engines.py`.

It needs `make prover`. Its first run builds Miden, which takes some minutes; `--relock` lets Cargo choose its crates
again. Miden's releases after 0.23 need a newer Rust than `proofs/` does.
"""

from __future__ import annotations

import hashlib
import json
import os
import runpy
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import NamedTuple

from _measure import BUILD, ROOT, Figure, report, require_equal, run, seconds_of, sized
from contract_engines import PROGRAMS

from quorate.language.assembler import assemble
from quorate.language.host import Call
from quorate.model.units import Digest
from quorate.verify.stark.system import ProofTerms, shipped

CRATE = ROOT / "bench" / "peers" / "miden"
PEER = "Miden VM 0.23.5"
RUNS = sized(3)
CHECKS = 11
GOAL = 1.5
MIDEN_QUERIES = 38
"""The fewest that give 128 conjectured bits: each gives almost 3, and the proof of work 16."""
METHOD = (
    f"Median wall time of {RUNS} proofs, each in a new process with its run, and of {CHECKS} warm verifications "
    "of each. "
    "Both sides hash with BLAKE3, prove on both cores and without zero knowledge, and are built with full link-time "
    f"optimisation. Queries and hash give both 128 conjectured bits: Miden makes {MIDEN_QUERIES} queries at a blowup "
    "of 8, instead of its usual 27 for 96 bits. **In Miden's favour:** its challenges have 128 bits and ours 154, "
    "which leaves its whole proof below that level; we make 86 queries at a blowup of 4, for 100 proven bits, where "
    "57 would give the conjectured 128; it computes on unchecked 32-bit numbers, and we on checked 64-bit ones; its "
    "trace of the loop is shorter; it pads a trace to a power of 2, and we to a power of 4; its verifier is native "
    "code that gets the program's digest, and ours is metered WebAssembly on one thread that reads the program; our "
    "times include Python and the prover's start; it is built for this processor, and our prover for AVX2. **In our "
    "favour:** Miden also proves the Poseidon2 hash of the code that runs, recurses only through dynamic calls, and "
    "has newer releases; its traces of the sieve and the recursion are longer; the sieve fills one of its cells for "
    "each of our bytes."
)
CALLS = (("loop", sized(1000, 20)), ("loop", sized(2000, 40)), ("sieve", sized(1000, 20)), ("fib", sized(16, 5)))
"""The second is just above a power of 4 in rows, where padding costs us the most."""

# Miden's own operations, as `peers/miden/main.rs` reads them. A number pushes itself, and `pad` pushes 0.
LESS = "u32sub swap drop"
MIDEN_PROGRAMS = {
    "loop": """
        1 pad movup2 dup0 eqz not
        while
            movdn2 dup1 add 1000000007 u32div swap drop swap
            movup2 -1 add dup0 eqz not
        end
        drop swap drop
    """,
    "sieve": f"""
        pad 2 dup0 dup3 {LESS}
        while
            dup0 mload
            if noop else
                swap incr swap dup0 dup0 add dup0 dup4 {LESS}
                while 1 dup1 mstore drop dup1 add dup0 dup4 {LESS} end
                drop
            end
            incr dup0 dup3 {LESS}
        end
        drop swap drop
    """,
    # A procedure can call itself only through its digest, which is stored at address 0.
    "fib": f"""
        proc
            dup0 2 {LESS}
            if noop else dup0 -1 add pad dyn swap -2 add pad dyn add end
        end
        pad mstorew drop drop drop drop pad dyn
    """,
}


class Sample(NamedTuple):
    """One proof of `size` bytes. Its run fills `steps` of the `rows` of the longest table."""

    answer: int
    steps: int
    rows: int
    size: int
    prove_s: float
    verify_s: list[float]


def build_miden() -> Path:
    """Return the program that drives Miden, and build it unless these sources have been built already."""
    cargo = runpy.run_path(str(ROOT / "scripts" / "proofs.py"))
    if "--relock" in sys.argv:
        cargo["write_lock"](CRATE, relock=True)
    sources = b"".join((CRATE / name).read_bytes() for name in ("Cargo.toml", "crates.txt", "main.rs"))
    program = BUILD / "bench-miden" / hashlib.sha256(sources).hexdigest()[:16]
    if not program.exists():
        program.parent.mkdir(parents=True, exist_ok=True)
        cargo["write_lock"](CRATE, relock=False)
        with tempfile.TemporaryDirectory(dir=program.parent) as target:
            command = ("cargo", "build", "--locked", "--release", f"--target-dir={target}")
            cargo["output_of"](*command, crate=CRATE, CARGO_ENCODED_RUSTFLAGS="-Ctarget-cpu=native")
            shutil.move(Path(target, "release", "miden"), program)
    return program


def measure_miden(miden: Path, function: str, argument: int) -> Sample:
    numbers = map(str, (argument, MIDEN_QUERIES, CHECKS))
    return Sample(**json.loads(run(miden, MIDEN_PROGRAMS[function], *numbers)[0]))


def measure_quorate(function: str, argument: int) -> Sample:
    system = shipped()
    program = assemble(PROGRAMS[function][1])
    call = Call(function, (argument,), 10**9)
    steps = system.run(program, call).steps
    began = time.perf_counter()
    proof = system.prove(program, call, ProofTerms(Digest(bytes(32)), os.urandom(32)))
    prove_s = time.perf_counter() - began
    verify_s = [seconds_of(lambda: system.verify(program, proof)) for _ in range(CHECKS)]
    return Sample(proof.statement.results[0], steps, proof.statement.rows, len(proof.proof), prove_s, verify_s)


def compare(miden: Path, function: str, argument: int) -> Iterator[Figure]:
    pairs = [(measure_quorate(function, argument), measure_miden(miden, function, argument)) for _ in range(RUNS)]
    ours, theirs = pairs[0]
    require_equal(ours.answer, theirs.answer)
    sides = list(zip(*pairs, strict=True))
    proving = [median(sample.prove_s for sample in side) for side in sides]
    verifying = [1000 * median(took for sample in side for took in sample.verify_s) for side in sides]
    name = PROGRAMS[function][0].format(argument)
    lengths = [f"{sample.steps:,} of {sample.rows:,} rows" for sample in (ours, theirs)]
    yield Figure(f"{name}: proving, {lengths[0]}", "s", proving[0], f"{PEER}, {lengths[1]}", proving[1], at_most=GOAL)
    yield Figure(f"{name}: verifying", "ms", verifying[0], PEER, verifying[1], at_most=GOAL)
    yield Figure(f"{name}: the proof", "KiB", ours.size / 1024, PEER, theirs.size / 1024)


def main() -> None:
    if not shipped().has_native_prover:
        raise SystemExit("the native prover is not built; fix: run make prover")
    miden = build_miden()
    report(METHOD, (figure for call in CALLS for figure in compare(miden, *call)))


if __name__ == "__main__":
    main()

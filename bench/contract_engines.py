"""Contracts, translated to WebAssembly with exact cycles, beside the same algorithms on the Ethereum machine revm."""

from __future__ import annotations

import time
from collections.abc import Iterator

from _measure import (
    Figure,
    report,
    require_equal,
    sized,
)
from _peers import installed, run_peer

from quorate.execute.contracts.translated_engine import TranslationEngine
from quorate.language.assembler import assemble
from quorate.language.host import Call, Context
from quorate.language.state import ContractState
from quorate.language.verify import load

RUNS = sized(5)
METHOD = (
    f"The same algorithms in the assembly of each machine, both metered. The least CPU time of {RUNS} calls, without "
    "the network and the translation to WebAssembly."
)
LOOP = """
.cycles 1000000000
.func loop(n: int) -> 1 locals 4
    PUSH 1
    STORE local 2
again:
    LOAD local 0
    JZ done
    LOAD local 2
    DUP
    LOAD local 1
    ADD
    PUSH 1000000007
    MOD
    STORE local 2
    STORE local 1
    LOAD local 0
    PUSH 1
    SUB
    STORE local 0
    JMP again
done:
    LOAD local 1
    RET
"""
SIEVE = """
.memory 65536
.cycles 1000000000
.func sieve(n: int) -> 1 locals 4
    PUSH 2
    STORE local 1
outer:
    LOAD local 1
    LOAD local 0
    LT
    JZ done
    LOAD local 1
    LOAD u8
    JNZ next
    LOAD local 3
    PUSH 1
    ADD
    STORE local 3
    LOAD local 1
    DUP
    ADD
inner:
    DUP
    LOAD local 0
    LT
    JZ out
    DUP
    PUSH 1
    STORE u8
    LOAD local 1
    ADD
    JMP inner
out:
    POP
next:
    LOAD local 1
    PUSH 1
    ADD
    STORE local 1
    JMP outer
done:
    LOAD local 3
    RET
"""
FIB = """
.cycles 1000000000
.func fib(n: int) -> 1
    LOAD local 0
    PUSH 2
    LT
    JZ deeper
    LOAD local 0
    RET
deeper:
    LOAD local 0
    PUSH 1
    SUB
    CALL fib
    LOAD local 0
    PUSH 2
    SUB
    CALL fib
    ADD
    RET
"""
PROGRAMS = {
    "loop": ("An arithmetic loop of {:,} rounds", LOOP, 3_000_000),
    "sieve": ("A sieve of the primes below {:,}", SIEVE, 60_000),
    "fib": ("Fibonacci number {}, by recursion", FIB, 29),
}


def measure(source: str, function: str, argument: int) -> tuple[int, float]:
    """The answer, and the least processor seconds of a call with its fresh store."""
    engine = TranslationEngine()
    program = engine.compile(load(assemble(source)))
    context = Context.of(bytes(16), bytes(16))
    took = []
    for _ in range(RUNS):
        began = time.thread_time()
        end = engine.run(program, Call(function, (argument,)), ContractState(), context)
        took.append(time.thread_time() - began)
    return end.results[0], min(took)


def figures() -> Iterator[Figure]:
    python = installed()
    for function, (name, source, argument) in PROGRAMS.items():
        revm = run_peer(python, "revm_contracts", function, argument, RUNS)
        answer, seconds = measure(source, function, argument)
        require_equal(answer, revm["answer"])
        peer = f"pyrevm {revm['version']}"
        yield Figure(name.format(argument), "ms", 1000 * seconds, peer, 1000 * revm["seconds"], at_most=0.1)


def main() -> None:
    report(METHOD, figures())


if __name__ == "__main__":
    main()

"""Programs may throw and catch, and each way in which that ends is a vote. Contracts may not."""

import pytest
from tests.support.programs.large_modules import padded

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedModule, TooLarge
from quorate.execute.engine import Limits, Task
from quorate.execute.wasm.compile_limits import CONTRACTS, inspect
from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine, wat_to_wasm
from quorate.model.runs.trap import VOTABLE, RunStatus
from quorate.model.units import MIB

pytestmark = pytest.mark.slow


CATCHES = "(block (try_table (catch_all 0) (throw $number (i32.const 1))))"
HOARDS = """(loop (block (result exnref) (try_table (catch_all_ref 0) (throw $link (local.get $last))) unreachable)
  (local.set $last) (br 0))"""


def run(body):
    """Runs `body`, and then echoes the input. The memory starts empty, like the heap of thrown values."""
    module = wat_to_wasm(
        f"""(module (memory (export "memory") 0) (tag $number (param i32)) (tag $link (param exnref))
        (func (export "alloc") (param i32) (result i32) (memory.grow (i32.const 1)))
        (func (export "run") (param i32 i32) (result i64) (local $last exnref) {body} (i64.const 3)))"""
    )
    engine, limits = WasmtimeEngine(), Limits(memory_bytes=MIB, fuel=300_000)
    task = Task(id=b"", module=module, digest=blob_digest(module), stdin=b"abc", limits=limits)
    return engine.run(engine.compile(module), task)


def test_input_and_output_use_the_guests_memory_and_not_the_heap():
    assert run(CATCHES + "(i32.store8 (i32.const 1) (i32.const 66))").output == b"aBc"


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ("(throw $number (i32.const 1))", RunStatus.UNCAUGHT_EXCEPTION),
        ("(throw_ref (local.get $last))", RunStatus.UNCAUGHT_EXCEPTION),
        (f"(loop {CATCHES} (br 0))", RunStatus.OUT_OF_FUEL),
        (HOARDS, RunStatus.MEMORY_LIMIT),
    ],
)
def test_each_end_is_a_vote(body, status):
    ended = run(body)
    assert ended.status is status
    assert status in VOTABLE
    assert ended.guest_memory_bytes <= MIB


@pytest.mark.parametrize("part", ["(tag)", "(func (try_table))", "(func (local exnref))", "(table 1 externref)"])
def test_contracts_have_none_of_it(part):
    module = wat_to_wasm(f"(module {part})")
    WasmtimeEngine().validate(module)
    with pytest.raises(MalformedModule):
        WasmtimeEngine(CONTRACTS).validate(module)


@pytest.mark.parametrize("opener", ["block", "loop", "i32.const 1 if", "try_table"])
def test_the_guard_names_the_true_depth_also_in_a_large_module(opener):
    with pytest.raises(TooLarge, match="9000 nested blocks"):
        inspect(padded("(module (func " + f"{opener} " * 9_000 + "end " * 9_000 + "))"))

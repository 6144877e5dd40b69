"""A crash is billed for what it used. Repeats find that bill, and change nothing else."""

from __future__ import annotations

import random
from functools import cache
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.bytecode import wasm_contracts
from tests.support.programs.linked_guests import made

from quorate.crypto.digests import blob_digest
from quorate.execute.contracts.runner import CallRunner
from quorate.execute.engine import COMMAND, CONTRACT, Limits, RunEnd, Task
from quorate.execute.kinds.contract import empty_world
from quorate.execute.wasm.wasi.meter import CALL_FUEL
from quorate.execute.wasm.wasmtime_engine import GuestWorld, WasmtimeEngine, wat_to_wasm
from quorate.model.contracts.contract_call import CallArguments
from quorate.model.program import GIVEN
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import encode
from quorate.privacy.claims import FUEL_BUCKET_MIN, bucket

LIMITS = Limits(fuel=10**10, bills_crashes_by_use=True)
DIVIDE = "(drop (i32.div_u (i32.const 1) (i32.load (i32.const 60000))))"
TRAPS = {
    DIVIDE: RunStatus.DIVISION_BY_ZERO,
    "(drop (i32.load (i32.const -8)))": RunStatus.OUT_OF_BOUNDS,
    "(memory.fill (i32.const 0) (i32.const 0) (i32.const -1))": RunStatus.OUT_OF_BOUNDS,
    "(drop (i32.div_s (i32.const 0x80000000) (i32.const -1)))": RunStatus.INTEGER_OVERFLOW,
    "(drop (i32.trunc_f32_s (f32.const nan)))": RunStatus.BAD_CONVERSION,
    "(call_indirect (i32.const 0))": RunStatus.INDIRECT_CALL,
    "(throw $thrown)": RunStatus.UNCAUGHT_EXCEPTION,
}
STEP = "(global.set $sum (i32.add (global.get $sum) (i32.const 1)))"
WRITE = """(i32.store (i32.const 4) (i32.const 3))
  (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))"""


@cache
def engine() -> WasmtimeEngine:
    return WasmtimeEngine()


def loop(turns: int, code: str = "") -> str:
    return (
        f"(local.set $n (i32.const {turns}))"
        f"(loop {code} (br_if 0 (local.tee $n (i32.sub (local.get $n) (i32.const 1)))))"
    )


def command(code: str, functions: str = "") -> bytes:
    return wat_to_wasm(f"""(module
      (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
      (import "wasi_snapshot_preview1" "clock_time_get" (func $clock (param i32 i64 i32) (result i32)))
      (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
      (memory (export "memory") 1) (table 1 funcref) (tag $thrown) (global $sum (mut i32) (i32.const 0))
      (func $small {STEP}) {functions}
      (func (export "_start") (local $n i32) {code}))""")


def task_of(module: bytes, limits: Limits = LIMITS) -> Task:
    return Task(id=b"t", module=module, digest=blob_digest(module), profile=COMMAND, given=GIVEN, limits=limits)


def run(module: bytes, limits: Limits = LIMITS, **world: Any) -> RunEnd:
    return engine().run(engine().compile(module), task_of(module, limits), world=GuestWorld(**world))


def draw_work(draw: random.Random) -> str:
    pieces = [
        loop(int(10 ** draw.uniform(0, 6))),
        loop(int(10 ** draw.uniform(0, 5)), "(call $small)"),
        loop(draw.randint(1, 200), f"(memory.fill (i32.const 99) (i32.const 0) (i32.const {draw.randint(1, 50_000)}))"),
        STEP * draw.randint(1, 600),
        WRITE,
    ]
    return " ".join(draw.choices(pieces, k=draw.randint(0, 4)))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_a_trap_is_billed_like_unreachable_in_its_place(seed: int) -> None:
    draw = random.Random(seed)
    work = draw_work(draw)
    trap = draw.choice(list(TRAPS))
    module = command(f"{work} {trap}")
    exact = run(command(f"{work} unreachable")).fuel_used
    crashed = run(module)
    assert crashed.status is TRAPS[trap]
    assert bucket(exact, FUEL_BUCKET_MIN) <= crashed.fuel_used <= bucket(exact + len(module), FUEL_BUCKET_MIN)
    released = run(module, replace(LIMITS, bills_crashes_by_use=False))
    assert released == replace(crashed, fuel_used=LIMITS.fuel)


def test_an_immediate_crash_has_the_smallest_bill_after_one_repeat() -> None:
    repeats: list[None] = []
    assert run(command(DIVIDE), on_repeat=lambda: repeats.append(None)).fuel_used == FUEL_BUCKET_MIN
    assert len(repeats) == 1


def test_the_search_starts_at_the_stored_fuel() -> None:
    repeats: list[None] = []
    crashed = run(command(loop(100_000, "(call $small)") + DIVIDE), on_repeat=lambda: repeats.append(None))
    assert (crashed.fuel_used, len(repeats)) == (1 << 21, 1)


UNWINDS = f"""(func $deep (param $left i32)
  (if (local.get $left) (then (call $deep (i32.sub (local.get $left) (i32.const 1))))) {STEP * 100})"""


@pytest.mark.parametrize(
    "work",
    [loop(10**6), STEP * 2_000, "(call $deep (i32.const 2000))"],
    ids=["a loop without calls", "straight code", "returns without a check of the fuel"],
)
def test_a_crash_at_the_end_buys_no_cheap_work(work: str) -> None:
    exact = run(command(f"{work} unreachable", UNWINDS)).fuel_used
    assert exact <= run(command(f"{work} {DIVIDE}", UNWINDS)).fuel_used < 16 * exact


def test_the_bill_stays_within_the_limit_and_the_status_stays() -> None:
    crashed = run(command(loop(1_000) + DIVIDE), replace(LIMITS, fuel=7_000))
    assert (crashed.status, crashed.fuel_used) == (RunStatus.DIVISION_BY_ZERO, 7_000)


def test_a_repeat_sees_the_same_clock() -> None:
    waits = """(loop (drop (call $clock (i32.const 2) (i64.const 0) (i32.const 16)))
      (br_if 0 (i64.lt_u (i64.load (i32.const 16)) (i64.const 20000))))"""
    spins = """(local.set $n (i32.load (i32.const 16)))
      (loop (br_if 0 (local.tee $n (i32.sub (local.get $n) (i32.const 1)))))"""
    exact = run(command(f"{waits} {spins} unreachable")).fuel_used
    assert run(command(f"{waits} {spins} {DIVIDE}")).fuel_used == bucket(exact, 1)


def test_a_repeat_is_not_heard_outside() -> None:
    heard: list[bytes] = []

    class Listener:
        def wrote(self, stream: int, data: bytes) -> None:
            heard.append(data)

    assert run(command(WRITE + loop(10**5) + DIVIDE), listener=Listener()).output == b"".join(heard) == bytes(3)


def test_a_run_that_has_seen_a_notice_is_not_repeated() -> None:
    class Notified:
        def has_notice(self) -> bool:
            return True

    assert run(command(WRITE + DIVIDE), taker=Notified(), on_repeat=pytest.fail).fuel_used < 2 * CALL_FUEL


def test_an_exit_before_the_trap_keeps_its_exact_fuel() -> None:
    module = command(f"(call $exit (i32.const 3)) {DIVIDE}")
    assert run(module, on_repeat=pytest.fail) == run(module, replace(LIMITS, bills_crashes_by_use=False))


def test_a_stack_overflow_reports_its_fuel_without_a_repeat() -> None:
    ended = run(command("(call $again)", "(func $again (call $again))"), on_repeat=pytest.fail)
    assert ended.status is RunStatus.NATIVE_STACK_OVERFLOW
    assert 0 < ended.fuel_used < 10**7


def test_straight_code_in_a_library_is_billed() -> None:
    def bill(end: str) -> int:
        work = f'(func (export "f") {STEP * 6_000} {end})'
        library = made(f"(module (memory 1) (global $sum (mut i32) (i32.const 0)) {work})")
        program = made('(module (import "{0}" "f" (func $f)) (func (export "run") (call $f)))', library)
        task = Task(id=b"t", module=program.module, digest=program.digest, limits=LIMITS)
        compiled = {library.digest: engine().compile(library.module)}
        return engine().run(engine().compile(program.module), task, compiled).fuel_used

    assert bill("unreachable") < bill(DIVIDE) < 4 * bill("unreachable")


def test_a_contract_keeps_its_outcome_and_is_billed_for_its_use() -> None:
    module = wasm_contracts.one(f"(local $n i32) {loop(2_000)} {DIVIDE}")
    runner = CallRunner()
    loaded = runner.load(module, b"", wants_artefact=False)
    arguments = encode(CallArguments(values=()))
    task = replace(task_of(module), profile=CONTRACT, entry="run", stdin=arguments, world=empty_world())
    billed = runner.run(loaded, task)
    released = runner.run(loaded, replace(task, limits=replace(LIMITS, bills_crashes_by_use=False)))
    assert billed.fuel_used == 1 << 14
    assert released == replace(billed, fuel_used=wasm_contracts.CYCLES)

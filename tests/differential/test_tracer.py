"""The tracer of the proof system ends every run like the reference, and the runs can be proved.

QUORATE_LONG=2 proves every vector. QUORATE_LONG=100 compares 100,000 random programs, and proves 1,000 of them.
"""

from __future__ import annotations

import json
from collections import Counter
from functools import cache
from random import Random

import msgspec
import pytest
from tests.support.long_mode import FRESH, LARGE, LONG
from tests.support.proof_lab import SALT, TERMS, Case, ask
from tests.support.repository import ROOT
from tests.support.verification.provable_programs import provable_call

from quorate.errors import NotProvable, WrongArguments
from quorate.execute.contracts.vectors import SELF_ID, SENDER, Json, request_of
from quorate.language import reference
from quorate.language.host import Call, Context
from quorate.language.opcodes import Op, Trap
from quorate.language.verify import load
from quorate.model.contracts.stark import StarkStatement
from quorate.verify.stark import wire
from quorate.verify.stark.provable_functions import WITHOUT_PROOF, find_unprovable_instruction
from quorate.verify.stark.statements import LAST_PROVABLE_TRAP, build_argument
from quorate.verify.stark.system import Hidden, TracedRun, decode_traced_run, earlier, shipped

pytestmark = pytest.mark.slow

FILES = sorted(path.stem for path in (ROOT / "tests/vectors/bytecode").glob("*.json"))
COMPARED, PROVED = (1_000, 10) if LARGE else (300, 4)
"""Random programs in one batch."""
Vector = tuple[str, bytes, Call, Json]


@cache
def vectors(file: str) -> list[Vector]:
    """The proof system is given no address and no state, so the vectors that refuse those are not for it."""
    found = json.loads((ROOT / f"tests/vectors/bytecode/{file}.json").read_text())
    requests = ((vector, request_of(vector, found["containers"])) for vector in found["vectors"])
    return [
        (vector["name"], request.binary, request.call, vector["expect"])
        for vector, request in requests
        if vector["expect"].get("refused") != "wrong_address" and vector["expect"].get("rejected") != "state"
    ]


@cache
def is_provable(program: bytes, function: str) -> bool:
    return find_unprovable_instruction(load(program), function) is None


def provable_runs() -> list[Vector]:
    every = (vector for file in FILES for vector in vectors(file))
    return [one for one in every if "status" in one[3] and is_provable(one[1], one[2].function)]


def traced(program: bytes, call: Call) -> TracedRun | str:
    """The tracer's own answer or refusal: the checks of the Python side would hide a gap in its loader."""
    try:
        arguments = [build_argument("any", value) for value in call.arguments]
        return decode_traced_run(
            ask("run", *wire.call_fields(program, call.function, arguments, call.cycles_max), SALT, 0)
        )
    except wire.WireRefusal as refusal:
        return refusal.name
    except WrongArguments:  # a request has no form for a number that is no cell
        return "arguments"


def end_of(run: TracedRun | StarkStatement | str) -> object:
    return run if isinstance(run, str) else (run.trap, run.code, run.results, run.pc, run.cycles)


def expected_end(program: bytes, call: Call, expect: Json) -> object:
    if "status" not in expect:
        return expect.get("rejected", "program")
    if not is_provable(program, call.function):
        return "opcode"
    results = tuple(map(int, expect.get("results", ())))
    return Trap[expect["trap"]], int(expect.get("code", 0)), results, expect["pc"], int(expect["cycles"])


def reference_end(program: bytes, call: Call) -> tuple[Trap, int, tuple[int, ...], int, int]:
    end = reference.run(load(program), call, None, Context.of(SELF_ID, SENDER))
    return end.trap, end.code, end.results, end.pc, end.cycles


def proved(program: bytes, call: Call, hidden: Hidden | None = None) -> StarkStatement:
    proof = shipped().prove(program, call, TERMS._replace(hidden=hidden))
    shipped().verify(program, proof)
    return proof.statement


@pytest.mark.parametrize("file", FILES)
def test_the_tracer_passes_the_vectors(file: str) -> None:
    ends = {name: (end_of(traced(*run)), expected_end(*run, expect)) for name, *run, expect in vectors(file)}
    assert {name: pair for name, pair in ends.items() if pair[0] != pair[1]} == {}


def test_the_provable_vectors_have_every_opcode_and_trap_that_has_a_proof() -> None:
    runs = provable_runs()
    assert {Trap[expect["trap"]] for *_, expect in runs} == set(map(Trap, range(LAST_PROVABLE_TRAP + 1)))
    used = {one.op for program in {run[1] for run in runs} for one in load(program).code.values()}
    assert used - WITHOUT_PROOF == set(Op) - WITHOUT_PROOF
    assert len(set(Op) - WITHOUT_PROOF) == 37


@pytest.mark.parametrize("part", range(16 if LONG > 1 else 1))
def test_the_vectors_are_proved(part: int) -> None:
    """A usual run proves other short vectors with each seed."""
    runs = provable_runs()
    short = [run for run in runs if int(run[3]["cycles"]) < 1_000]
    for name, program, call, expect in runs[part::16] if LONG > 1 else Random(FRESH).sample(short, 4 * PROVED):
        assert end_of(proved(program, call)) == expected_end(program, call, expect), name


def test_a_vector_without_a_proof_is_refused_before_it_runs() -> None:
    _, program, call, _ = vectors("hashing")[0]
    with pytest.raises(NotProvable, match="HASH"):
        shipped().prove(program, call, TERMS)


def random_call(seed: int) -> tuple[bytes, Call]:
    """A fifth of the calls have exactly the cycles that they need, or a few less."""
    program, call = provable_call(seed)
    if seed % 5:
        return program, call
    cycles = reference_end(program, call)[-1] - Random(seed).choice((0, 0, 1, 1, 2, 3, 7))
    return program, msgspec.structs.replace(call, cycles_max=max(1, cycles))


def seeds_of(batch: int) -> range:
    first = (FRESH + batch) * COMPARED
    return range(first, first + COMPARED)


@pytest.mark.parametrize("batch", range(LONG))
def test_random_programs_end_alike(batch: int) -> None:
    ends = Counter[Trap]()
    for seed in seeds_of(batch):
        program, call = random_call(seed)
        expected = reference_end(program, call)
        assert end_of(traced(program, call)) == expected, seed
        ends[expected[0]] += 1
    assert ends[Trap.NONE] > COMPARED // 5
    assert len(ends) >= 7, "the programs meet too few of the traps"


@pytest.mark.parametrize("batch", range(LONG))
def test_fused_steps_keep_every_rule_and_need_no_larger_class(batch: int) -> None:
    """The rules compare the results and the cycles of the fused steps with the statement."""
    runs = [(*random_call(seed), seed) for seed in seeds_of(batch)]
    fused = [run for run in runs if reference_end(*run[:2])[0] == Trap.NONE]
    assert len(fused) > COMPARED // 5
    for program, call, seed in fused:
        case = Case.of(program, call)
        assert end_of(case.statement) == reference_end(program, call), seed
        assert case.broken(case.traces()) == [], seed
        assert all(case.statement.rows <= system.run(program, call).rows for system in earlier()), seed


@pytest.mark.parametrize("batch", range(LONG))
def test_random_programs_are_proved(batch: int) -> None:
    """In the first of them that has an argument, that argument is hidden."""
    hidden: Hidden | None = Hidden(("x0",), SALT)
    for seed in seeds_of(batch)[:PROVED]:
        program, call = random_call(seed)
        expected = reference_end(program, call)
        if hidden and call.arguments:
            assert end_of(proved(program, call, hidden)) == (*expected[:3], None, None), seed
            hidden = None
        else:
            assert end_of(proved(program, call)) == expected, seed

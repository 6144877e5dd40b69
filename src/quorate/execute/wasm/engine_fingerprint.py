"""Names an engine by what it does. `behaviour.json` has small programs, and how each ended on the released engine.

Members can vote together only if results and fuel are equal, and the version of wasmtime does not say whether they are.
So any build that shows all of these vectors has the released name. Any other is named by a digest of what it showed.
`scripts/engine_vectors.py` has the sources of the programs.

The second engine gives those programs the same ends, so it keeps that name, and votes with released engines. What it
adds is a capability, which a build has if it shows the vectors of `behaviour_2.json` too. Their sources are in
`scripts/engine_2_vectors.py`.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.errors import UserError
from quorate.execute.engine import PURE, UNRELEASED, Engine, Limits, Module, Task
from quorate.execute.wasm.wasi import meter
from quorate.model.program import FIRST_ENGINE, GIVEN
from quorate.model.units import MIB

FILE = Path(__file__).with_name("behaviour.json")
SECOND_FILE = FILE.with_name("behaviour_2.json")
RUN_MS = 120_000
"""Generous, because a vector that runs out of time on a busy machine would cost the provider its name."""


class EngineVector(msgspec.Struct, frozen=True, omit_defaults=True):
    """One run. `modules` names those of the program, its own last."""

    modules: tuple[str, ...]
    entry: str = ""
    profile: str = PURE
    stdin: bytes = b""
    world: bytes = b""
    fuel: int = 10**7
    given: tuple[str, ...] = GIVEN
    engine: int = FIRST_ENGINE


class EngineVectors(msgspec.Struct, frozen=True):
    """`ends` is what the `engine` of this name shows."""

    engine: str
    ends: dict[str, str]
    vectors: dict[str, EngineVector]
    modules: dict[str, bytes]


class Behaviour(NamedTuple):
    """`differences` has a sentence for each vector that ended otherwise than on the released engine."""

    name: str
    differences: tuple[str, ...]


@cache
def released_vectors() -> EngineVectors:
    return msgspec.json.decode(FILE.read_bytes(), type=EngineVectors)


@cache
def read_second_vectors() -> EngineVectors:
    """Return the vectors of the second engine. Their name is its capability."""
    return msgspec.json.decode(SECOND_FILE.read_bytes(), type=EngineVectors)


async def behaviour_of(engine: Engine, known: EngineVectors | None = None) -> Behaviour:
    """Runs the `known` vectors, by default the released ones. `engine` is started."""
    known = known or released_vectors()
    ends = await ends_on(engine, known)
    differing = [name for name, end in known.ends.items() if ends[name] != end]
    if not differing:
        return Behaviour(known.engine, ())
    sentences = tuple(f"{name} gives {ends[name]}, not {known.ends[name]}" for name in differing)
    return Behaviour(f"{UNRELEASED}{_short(ends)}", sentences)


async def ends_on(engine: Engine, known: EngineVectors) -> dict[str, str]:
    ends = {name: await _end(engine, _task(name, vector, known.modules)) for name, vector in known.vectors.items()}
    # A guest would have to read over 16 MiB to show these two.
    return ends | {"blocks of data sets": f"fuel {meter.BLOCK_FUEL}, {meter.BLOCKS_KEPT} kept"}


def _task(name: str, vector: EngineVector, modules: Mapping[str, bytes]) -> Task:
    *dependencies, own = (Module(blob_digest(modules[word]), modules[word]) for word in vector.modules)
    return Task(
        id=b"vector " + name.encode(),
        module=own.code,
        digest=own.digest,
        profile=vector.profile,
        entry=vector.entry,
        stdin=vector.stdin,
        world=vector.world,
        limits=Limits(memory_bytes=2 * MIB, fuel=vector.fuel, run_ms=RUN_MS, output_bytes=MIB, engine=vector.engine),
        given=vector.given,
        dependencies=tuple(dependencies),
        started_ms=1_767_225_600_000,
    )


async def _end(engine: Engine, task: Task) -> str:
    """All that members vote on."""
    try:
        ran = await engine.run(task)
    except UserError:
        return "a refusal"
    shown = ran.exit_code, ran.output, ran.log, [(one.path, one.content) for one in ran.files], ran.guest_memory_bytes
    return f"{ran.status}, fuel {ran.fuel_used}, {_short(shown)}"


def _short(value: object) -> str:
    return blob_digest(msgspec.json.encode(value)).hex()[:16]

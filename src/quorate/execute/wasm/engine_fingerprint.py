"""Names an engine after its behaviour. `behaviour.json` has test vectors: small programs with their expected results.

Providers can vote together only if their results and fuel are equal, which wasmtime's version does not guarantee. Any
build that reproduces all vectors therefore gets the released engine's name, and any other is named by a digest of its
results. The programs' sources are in `scripts/engine_vectors.py`.

The second engine version gives the same results, so it keeps that name and votes with released engines. Its additional
features are a capability, which a build has if it also reproduces the vectors in `behaviour_2.json`. Their sources are
in `scripts/engine_2_vectors.py`.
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
"""This is generous, because a timeout on a busy machine would give the provider's engine an unreleased name."""


class EngineVector(msgspec.Struct, frozen=True, omit_defaults=True):
    """One test run. `modules` names the program's modules, with the main module last."""

    modules: tuple[str, ...]
    entry: str = ""
    profile: str = PURE
    stdin: bytes = b""
    world: bytes = b""  # for a contract call, an encoded `CallWorld`
    fuel: int = 10**7
    given: tuple[str, ...] = GIVEN
    engine: int = FIRST_ENGINE


class EngineVectors(msgspec.Struct, frozen=True):
    """A set of test vectors. `ends` holds the expected result of each on the engine that `engine` names."""

    engine: str
    ends: dict[str, str]
    vectors: dict[str, EngineVector]
    modules: dict[str, bytes]


class Behaviour(NamedTuple):
    """An engine's name, and a sentence for each vector whose result differs from the released engine's."""

    name: str
    differences: tuple[str, ...]


@cache
def released_vectors() -> EngineVectors:
    return msgspec.json.decode(FILE.read_bytes(), type=EngineVectors)


@cache
def read_second_vectors() -> EngineVectors:
    """Return the vectors of the second engine version. Their `engine` field is the name of its capability."""
    return msgspec.json.decode(SECOND_FILE.read_bytes(), type=EngineVectors)


async def behaviour_of(engine: Engine, known: EngineVectors | None = None) -> Behaviour:
    """Run the `known` vectors, by default the released ones, on `engine`, which must already be started."""
    known = known or released_vectors()
    ends = await ends_on(engine, known)
    differing = [name for name, end in known.ends.items() if ends[name] != end]
    if not differing:
        return Behaviour(known.engine, ())
    sentences = tuple(f"{name} gives {ends[name]}, not {known.ends[name]}" for name in differing)
    return Behaviour(f"{UNRELEASED}{_short_digest(ends)}", sentences)


async def ends_on(engine: Engine, known: EngineVectors) -> dict[str, str]:
    ends = {
        name: await _run_vector(engine, _task(name, vector, known.modules)) for name, vector in known.vectors.items()
    }
    # These two constants of data sets are compared directly, as a vector would have to read 16 MiB to depend on them.
    return ends | {"blocks of data sets": f"fuel {meter.BLOCK_FUEL}, {meter.BLOCKS_KEPT} kept"}


def _task(name: str, vector: EngineVector, modules: Mapping[str, bytes]) -> Task:
    *dependencies, own = (Module(blob_digest(modules[key]), modules[key]) for key in vector.modules)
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


async def _run_vector(engine: Engine, task: Task) -> str:
    """Run the task, and return a summary of everything that providers vote on."""
    try:
        ran = await engine.run(task)
    except UserError:
        return "a refusal"
    shown = ran.exit_code, ran.output, ran.log, [(one.path, one.content) for one in ran.files], ran.guest_memory_bytes
    return f"{ran.status}, fuel {ran.fuel_used}, {_short_digest(shown)}"


def _short_digest(value: object) -> str:
    return blob_digest(msgspec.json.encode(value)).hex()[:16]

"""The name of the released engine means what it meant in release 0.2.0, and only an engine that behaves so gets it."""

from __future__ import annotations

import hashlib
import json
import sys
from pathlib import Path

import pytest
from tests.support.programs.runtimes import runtime_pool

from quorate.execute.engine import RELEASED_ENGINE, UNRELEASED
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.wasm import engine_fingerprint

pytestmark = pytest.mark.slow

PINNED = json.loads((Path(__file__).parent / "0.2.0/execution/pinned.json").read_text())
WORKER = """import runpy, sys
from quorate.execute.wasm import settings, data_segments, link_check
from quorate.execute.wasm.wasi import meter
{}
runpy.run_module("quorate.execute.worker", run_name="__main__")"""


async def behaviour_after(change: str) -> engine_fingerprint.Behaviour:
    """Of workers that are built otherwise."""
    command = (sys.executable, "-I", "-B", "-c", WORKER.format(change))
    async with runtime_pool(PoolSettings(slots=1, command=command)) as pool:
        return await engine_fingerprint.behaviour_of(pool)


def test_the_vectors_are_those_of_the_release() -> None:
    found = hashlib.sha256(engine_fingerprint.FILE.read_bytes()).hexdigest()
    assert found == "8ccffd90340a25101ff226e0e0355ded0bce950722886ae6aec5be96bcaaa72c", "they are never written again"
    assert engine_fingerprint.released_vectors().engine == RELEASED_ENGINE == PINNED["engine"]


@pytest.mark.parametrize(
    "change", ["", "settings.SETTINGS['cranelift_opt_level'] = 'none'", "settings.wasmtime_version = lambda: '99.0.0'"]
)
async def test_this_build_and_any_that_behaves_alike_have_the_released_name(change: str) -> None:
    assert await behaviour_after(change) == (RELEASED_ENGINE, ()), "it could not vote with providers of 0.2.0"


@pytest.mark.parametrize(
    ("change", "vector"),
    [
        ("settings.SETTINGS['cranelift_nan_canonicalization'] = False", "floats"),
        ("settings.SETTINGS['wasm_relaxed_simd_deterministic'] = False", "relaxed SIMD"),
        ("settings.SETTINGS['wasm_function_references'] = True", "function references"),
        ("data_segments.SEGMENTS_MIN += 1", "segments joined"),
        ("link_check.IMPORT_FUEL += 1", "linked"),
        *((f"meter.{price}_FUEL += 1", "WASI") for price in ("CALL", "VECTOR", "NAME", "ENTRY")),
        ("meter.FUEL_PER_NS += 1", "WASI"),
    ],
)
async def test_other_results_or_other_fuel_never_get_that_name(change: str, vector: str) -> None:
    name, differences = await behaviour_after(change)
    assert name.startswith(UNRELEASED)
    assert any(line.startswith(f"{vector} gives ") for line in differences), differences


async def test_other_engines_share_a_name_only_if_they_behave_alike() -> None:
    changes = (
        "meter.CALL_FUEL += 1",
        "meter.CALL_FUEL += 1; settings.wasmtime_version = lambda: '9'",
        "meter.CALL_FUEL += 2",
    )
    first, same, other = [(await behaviour_after(change)).name for change in changes]
    assert first == same != other

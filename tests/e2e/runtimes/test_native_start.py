"""What makes the start of a native run short must not change what the script sees."""

from __future__ import annotations

import math
from unittest.mock import patch

import pytest
from tests.support.programs.native import STORE, native_visible
from tests.support.programs.native_steps import run_steps, steps_task

from quorate.execute.native import engine
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.program import NO_PACKAGES
from quorate.model.runs.trap import RunStatus

pytestmark = pytest.mark.slow

ADDRESSES = """
import subprocess, sys
rows = [[number] for number in range(200_000)]
print(bool(sys.modules["_starter"].compiled), id(rows[0]), id(rows[-1]), id(bytearray(10**4)), flush=True)
subprocess.run([sys.executable, "-c", "import sys; print(bool(sys.modules['_starter'].compiled), id([]))"])
"""
HOOK = """
import sys
value, seen = object(), []
address = id(value)
sys.addaudithook(lambda event, arguments: seen.append((event, arguments)))
print(id(value) == address == int(repr(value).split()[-1][:-1], 16), seen == [("builtins.id", (address,))])
"""


def test_the_run_that_compiles_the_starter_has_the_addresses_of_a_later_run() -> None:
    earlier = run_steps(["a.py"], {"a.py": ADDRESSES})
    assert earlier.output.count(b"True") == 2
    path = STORE.root / f"starter-{NEWEST_EDITION.entry().split()[-1]}"
    image = path.read_bytes()
    path.write_bytes(image[: len(image) // 2])
    outputs = [run_steps(["a.py"], {"a.py": ADDRESSES}).output for _ in range(2)]
    assert outputs == [earlier.output] * 2
    assert path.read_bytes() == image


def test_id_raises_its_event_once_the_script_has_an_audit_hook() -> None:
    assert run_steps(["a.py"], {"a.py": HOOK}).output == b"True True\n"


@pytest.mark.parametrize(("fresh_s", "checks"), [(math.inf, 1), (0, 2)])
async def test_a_run_repeats_the_check_of_its_preparation_only_if_that_is_old(fresh_s: float, checks: int) -> None:
    scripts = engine.NativeScripts(STORE, 1)
    with (
        native_visible(),
        patch.object(engine, "FRESH_S", fresh_s),
        patch.object(scripts, "repair", wraps=scripts.repair) as repair,
    ):
        await scripts.start()
        try:
            async with scripts.prepare(NO_PACKAGES):
                done = await scripts.run(steps_task(["a.py"], {"a.py": ""}))
        finally:
            await scripts.close()
    assert (done.status, repair.call_count) == (RunStatus.SUCCESS, checks)

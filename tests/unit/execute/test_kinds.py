"""A kind of program makes the task of a worker from a job."""

from __future__ import annotations

import msgspec
from tests.support.ledger.ledger_world import LIMITS, World

from quorate.execute.engine import Module
from quorate.execute.kind import Guest
from quorate.execute.kinds import kind_of


def test_a_task_has_the_limits_of_its_job() -> None:
    asked = {"memory_bytes": 3 << 16, "fuel": 1_234, "run_ms": 567, "output_bytes": 89}
    core = World(providers=0).job(limits=msgspec.structs.replace(LIMITS, **asked)).core
    task = kind_of(core.program).task(b"key", core, Guest((Module(core.program.digest, b""),), (b"",), {}))
    assert {name: getattr(task.limits, name) for name in asked} == asked

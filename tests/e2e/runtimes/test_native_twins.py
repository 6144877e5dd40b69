"""Scripts give the same bytes and fuel at three differing workers, and the numbers of native Python.

Continuous integration runs all thirty of `native_twins.toml`; an ordinary run takes every fifth.
"""

import asyncio
import json
import subprocess
import sys
import tomllib
from importlib.util import find_spec
from pathlib import Path

import pytest
from tests.support.long_mode import sample
from tests.support.programs.runtimes import needs_runtime, runtime_pool

from quorate.execute.engine import Execution
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.runtimes.install import script_task

pytestmark = pytest.mark.slow

TABLE = tomllib.loads(Path(__file__).with_name("native_twins.toml").read_text("utf-8"))
NAMES = list(TABLE["scripts"])[:: max(1, 30 // sample(6, large=30))]
SCRIPTS = {name: "\n".join((TABLE["head"], TABLE["scripts"][name], TABLE["foot"])) for name in NAMES}
HOSTS = (("0", "C", "UTC"), ("1", "C.UTF-8", "Asia/Kathmandu"), ("4711", "tr_TR.UTF-8", "America/St_Johns"))
WORKER = (sys.executable, "-B", "-P", "-m", "quorate.execute.worker")
"""Without -I, so that it heeds its environment. Each worker has a folder of its own, and starts at another time."""


async def run_all(host: tuple[str, str, str], names: list[str]) -> dict[str, Execution]:
    known, environment = needs_runtime("python"), tuple(zip(("PYTHONHASHSEED", "LC_ALL", "TZ"), host, strict=True))
    async with runtime_pool(PoolSettings(slots=1, environment=environment, command=WORKER)) as pool:
        return {name: await pool.run(script_task(known, SCRIPTS[name].encode())) for name in names}


@pytest.fixture(scope="module")
def workers() -> list[dict[str, Execution]]:
    orders = (NAMES, NAMES[::-1], sorted(NAMES))
    return [asyncio.run(run_all(host, names)) for host, names in zip(HOSTS, orders, strict=True)]


@pytest.fixture(scope="module")
def native() -> dict[str, list[object]]:
    if not all(map(find_spec, ("pandas", "sklearn"))):
        pytest.skip("native pandas and scikit-learn are not installed: sh scripts/setup guests")
    program = f"for source in {list(SCRIPTS.values())!a}: exec(source, {{}})"
    done = subprocess.run([sys.executable, "-"], input=program, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return dict(zip(NAMES, map(json.loads, done.stdout.splitlines()), strict=True))


@pytest.mark.parametrize("name", NAMES)
def test_three_workers_give_the_same_bytes_and_fuel(name: str, workers: list[dict[str, Execution]]) -> None:
    ends = [ran[name] for ran in workers]
    assert (ends[0].status, ends[0].log.decode()) == ("success", "")
    assert len({(end.status, end.output, end.log, end.fuel_used, end.guest_memory_bytes) for end in ends}) == 1


@pytest.mark.parametrize("name", NAMES)
def test_native_python_gives_the_same_numbers(
    name: str, workers: list[dict[str, Execution]], native: dict[str, list[object]]
) -> None:
    wanted = [pytest.approx(item, rel=1e-9, abs=1e-12) if type(item) is float else item for item in native[name]]
    assert wanted
    assert json.loads(workers[0][name].output) == wanted

"""Scripts over well-known wheels pass a unanimous vote in which one provider is another processor, and print what plain
Python prints. What differs between two plain runs, such as times and unsorted rows, goes into their logs and files."""

from __future__ import annotations

import asyncio
import random
import re
import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.long_mode import FRESH, LARGE
from tests.support.networks.network import Network, running
from tests.support.programs.emulated import IS_EMULATED, emulated, qemu_version
from tests.support.programs.native import STORE, native_visible

from quorate.client.drafting.request_to_job import builder_of
from quorate.execute.native.program import lock_of
from quorate.scripts.request import RunRequest

pytestmark = pytest.mark.slow

FOLDER = Path(__file__).parents[2] / "support/wheel_scripts"
CHEAP = ["numpy_unseeded", "pillow_thumbnails"]
DRAWN = ["polars_groups"] if random.Random(f"{FRESH} polars").randrange(4) == 0 else []
"""It costs four times as much as the cheap ones together, so one run in four takes it."""
NAMES = sorted(path.stem for path in FOLDER.glob("*.py")) if LARGE else CHEAP + DRAWN
GATHERING = ["numpy_spectrum", "pandas_groups"]
"""They use numpy's argsort. qemu 7.2 ignores the indices of a gather instruction if they are in ymm4."""
FRACTION = re.compile(r" *(-?\d+\.\d+(?:e[-+]\d+)?) *")


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with native_visible(), running(3, forks=False) as started:
        started.kill("provider-3")
        with emulated():
            started.respawn("provider-3")
            started.await_standing()
            yield started


@pytest.fixture(autouse=True)
def sales(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    draw = random.Random(1)
    with Path("sales.csv").open("w") as file:
        print("day,city,product,units,price", file=file)
        for _ in range(2000):
            day = f"2024-{draw.randint(1, 12):02}-{draw.randint(1, 28):02}"
            names = draw.choice(["Oslo", "Lima", "Pune", "Graz"]), draw.choice(["tea", "rice", "oil"])
            print(day, *names, draw.randint(1, 9), round(draw.lognormvariate(3, 0.6), 2), sep=",", file=file)


def vote(network: Network, script: str) -> subprocess.CompletedProcess[str]:
    options = ["--runtime", "native", "--replication", "3", "--threshold", "3", "--run-seconds", "600"]
    if script == "numpy_unseeded.py":  # it has a stop watch, on whose readings the providers must agree too
        options += ["--allow", "simulated-clock"]
    return quorate(network.home, "run", *options, "--file", "sales.csv", "--out", "voted", script, timeout_s=800)


def plain_output(script: str, unpacked: Path) -> str:
    """Outside any jail, with interpreter and wheels as their makers have built them."""
    folders = []
    draft = builder_of(RunRequest(program=script, runtime="native", files=("sales.csv",))).build()
    for wheel in lock_of(draft.module).wheels:
        folders.append(str(unpacked / wheel.sha256.hex()))
        if not Path(folders[-1]).exists():
            with zipfile.ZipFile(asyncio.run(STORE.files.fetch(wheel))) as archive:  # the cache may have evicted it
                archive.extractall(folders[-1])
    root = STORE.root / "plain"
    command = [root / "lib/ld-linux-x86-64.so.2", "--library-path", root / "lib", root / "bin/python3", script]
    variables = {"PYTHONPATH": ":".join(folders), "PYTHONPYCACHEPREFIX": unpacked, "HOME": unpacked}
    variables |= {"PYTHONTZPATH": root / "share/zoneinfo", "OMP_NUM_THREADS": "1"}
    return subprocess.run(command, env=variables, stdout=subprocess.PIPE, text=True, check=True).stdout


def test_one_provider_is_really_another_processor(network: Network) -> None:
    Path("ask.py").write_text(IS_EMULATED)
    assert "the providers disagree" in vote(network, "ask.py").stderr


@pytest.mark.parametrize("name", NAMES)
def test_all_agree_on_what_plain_python_prints(network: Network, name: str, tmp_path: Path) -> None:
    if name in GATHERING and qemu_version() < (10, 0, 13):
        pytest.skip("an old qemu sorts wrongly: take qemu-user of Debian 13")
    script = shutil.copy(FOLDER / f"{name}.py", f"{name}.py")
    done = vote(network, script)
    assert done.returncode == 0, done.stderr
    assert "3 of 3 agree" in done.stderr
    assert "Warning" not in done.stderr
    voted = FRACTION.split(done.stdout)
    plain = FRACTION.split(plain_output(script, tmp_path.parent / "plain wheels"))
    assert done.stdout
    assert voted[::2] == plain[::2]
    assert list(map(float, voted[1::2])) == pytest.approx(list(map(float, plain[1::2])), rel=1e-6)

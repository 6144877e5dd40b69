"""`make test` runs every test once, in four runs of pytest, and says the sum of all."""

from __future__ import annotations

import os
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.patience import HUNG_S
from tests.support.repository import ROOT

SCRIPT = "scripts/run_tests.py"
NEEDED = (SCRIPT, "tests/support/totals.py")
MEETS = """import pathlib, time
def test_meets_the_other_run():
    pathlib.Path("{}").touch()
    deadline = time.monotonic() + 200
    while not pathlib.Path("{}").exists():
        assert time.monotonic() < deadline
        time.sleep(0.05)
"""
PLANTED = {
    "tests/unit/test_sums.py": "def test_one(): ...\ndef test_two(): ...\ndef test_wrong(): assert False\n",
    "tests/unit/test_beside.py": MEETS.format("computing", "waiting"),
    "tests/e2e/test_network.py": "def test_three(): ...\n",
    "tests/e2e/test_limits.py": "def test_four(): ...\n",
    "tests/world/test_finding.py": "import os\ndef test_gives_way(): assert os.nice(0) >= 10\n",
}
TOO_BUSY_ONCE = """from pathlib import Path
def test_clock():
    seen = Path(__file__).with_suffix(".seen")
    first = not seen.exists()
    seen.touch()
    assert not first, "too late"
"""


def apart() -> list[str]:
    """The paths of PROCESSES, ALONE and PATIENT, read from the script."""
    text = (ROOT / SCRIPT).read_text()
    return re.findall(r'^    "(tests/.+)",$', text, re.MULTILINE)


def checkout(folder: Path) -> None:
    """The script, its plugin and a handful of tests; every path that it names is there, some without a test."""
    for name in apart():
        path = folder / name
        (path.parent if path.suffix else path).mkdir(parents=True, exist_ok=True)
        if path.suffix:
            path.touch()
    for name in NEEDED:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    for name, text in PLANTED.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    (folder / "pytest.ini").write_text("[pytest]\ntestpaths = tests\naddopts = --import-mode=importlib\n")


def test_what_runs_alone_is_there() -> None:
    assert len(apart()) > 10
    assert [path for path in apart() if not (ROOT / path).exists()] == []


def run(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(folder / SCRIPT), *arguments]
    plugins = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": "xdist.plugin"}  # others only cost time
    return subprocess.run(command, cwd=folder, env=os.environ | plugins, capture_output=True, text=True, timeout=HUNG_S)


def test_every_test_runs_once_and_one_failure_fails_the_whole(tmp_path: Path) -> None:
    checkout(tmp_path)
    (tmp_path / "tests" / "e2e" / "test_kills.py").write_text(MEETS.format("waiting", "computing") + TOO_BUSY_ONCE)
    done = run(tmp_path)
    assert done.returncode == 1, done.stdout + done.stderr
    lines = done.stdout.splitlines()
    assert any(re.fullmatch(r"4 runs together: 7 passed, 2 failed in \d+ s", line) for line in lines), done.stdout
    assert re.fullmatch(r"=+ 1 passed in [\d.]+s =+", lines[-1])
    assert "too late" in done.stdout, "the report of the second run is shown"
    again = run(tmp_path, "--second-chance")
    assert again.returncode == 1
    assert "no load explains tests/unit/test_sums.py::test_wrong" in again.stdout


def test_a_failure_beside_the_third_run_fails_the_whole_without_a_second_chance(tmp_path: Path) -> None:
    checkout(tmp_path)
    (tmp_path / "tests/unit/test_sums.py").write_text("def test_one(): ...\n")
    (tmp_path / "tests/unit/test_beside.py").unlink()
    (tmp_path / "tests/world/test_finding.py").write_text(TOO_BUSY_ONCE)
    assert run(tmp_path).returncode == 1
    assert "no load explains tests/world/test_finding.py::test_clock" in run(tmp_path, "--second-chance").stdout


def test_a_run_that_is_killed_fails_the_whole_without_a_second_chance(tmp_path: Path) -> None:
    checkout(tmp_path)
    (tmp_path / "tests" / "e2e" / "test_busy.py").write_text(TOO_BUSY_ONCE)
    (tmp_path / "conftest.py").write_text("import os, sys\nif '--dist=worksteal' in sys.argv: os.kill(os.getpid(), 9)")
    assert run(tmp_path).returncode == 128 + 9
    assert run(tmp_path, "--second-chance").returncode == 1


def test_what_waits_on_a_clock_gets_a_second_chance(tmp_path: Path) -> None:
    checkout(tmp_path)
    (tmp_path / "tests" / "e2e" / "test_busy.py").write_text(TOO_BUSY_ONCE)
    assert run(tmp_path, "tests/e2e").returncode == 1
    again = run(tmp_path, "--second-chance")
    assert again.returncode == 0, again.stdout + again.stderr
    assert re.fullmatch(r"=+ 1 passed in [\d.]+s =+", again.stdout.splitlines()[-1])


def test_arguments_make_one_plain_run(tmp_path: Path) -> None:
    checkout(tmp_path)
    done = run(tmp_path, "tests/unit/test_sums.py", "-k", "one or two")
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.fullmatch(r"=+ 2 passed, 1 deselected in [\d.]+s =+", done.stdout.splitlines()[-1])
    assert "runs together" not in done.stdout


def test_only_a_plain_run_leaves_heavy_files_out(monkeypatch: pytest.MonkeyPatch) -> None:
    script = runpy.run_path(str(ROOT / SCRIPT))
    for name in ("CI", "QUORATE_LONG"):
        monkeypatch.delenv(name, raising=False)
    heavy = script["left_out"]()
    assert [path for path in heavy if not (ROOT / path).is_file()] == []
    assert "tests/e2e/test_kills.py" not in script["processes"]()
    assert "--ignore=tests/world/test_scenarios.py" in script["computing"]()
    for name, value in (("CI", "true"), ("QUORATE_LONG", "1")):
        with monkeypatch.context() as patch:
            patch.setenv(name, value)
            assert script["left_out"]() == ()

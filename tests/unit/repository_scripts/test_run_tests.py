"""`make test` and `make test-slow` together run every test once, and each says the sum of its runs."""

from __future__ import annotations

import contextlib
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

pytestmark = pytest.mark.slow

SCRIPT = "scripts/run_tests.py"
NEEDED = (SCRIPT, "tests/support/totals.py")
MEETS = """import pathlib, time
def test_meets_another_worker():
    pathlib.Path("{}").touch()
    deadline = time.monotonic() + 200
    while not pathlib.Path("{}").exists():
        assert time.monotonic() < deadline
        time.sleep(0.05)
"""
ALONE = "pytestmark = [\n    pytest.mark.slow,\n    pytest.mark.alone,\n]\n"
PLANTED = {
    "contracts/README.md": "",
    "tests/durations.json": "{}",
    "tests/flaky.toml": '"tests/e2e/test_busy.py::test_clock" = "It waits on a real clock."',
    "tests/unit/test_sums.py": "def test_one(): ...\ndef test_two(): ...\ndef test_wrong(): assert False\n",
    "tests/unit/test_beside.py": MEETS.format("one", "other"),
    "tests/e2e/test_network.py": "import pytest\ndef test_three(): ...\n@pytest.mark.slow\ndef test_long(): ...\n",
    "tests/e2e/jobs/test_limits.py": "import pytest\n" + ALONE + "def test_four(): ...\n",
    "tests/world/test_long.py": "import pytest\n@pytest.mark.slow\ndef test_five(): ...\ndef test_six(): ...\n",
}
MIXED = """import os, pytest
pytestmark = pytest.mark.slow
@pytest.mark.alone  # in any spelling
def test_first(): assert "PYTEST_XDIST_WORKER" not in os.environ
def test_second(): assert "PYTEST_XDIST_WORKER" in os.environ
"""
TOO_BUSY_ONCE = """from pathlib import Path
def test_clock():
    seen = Path(__file__).with_suffix(".seen")
    first = not seen.exists()
    seen.touch()
    assert not first, "too late"
"""


def checkout(folder: Path) -> None:
    """The script, its plugin and a handful of tests."""
    for name in NEEDED:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    for name, text in PLANTED.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    (folder / "pytest.ini").write_text("[pytest]\nmarkers = slow\n  alone\naddopts = --import-mode=importlib\n")


def run(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(folder / SCRIPT), *arguments]
    plugins = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": "xdist.plugin"}  # others only cost time
    variables = {
        name: value for name, value in os.environ.items() if not name.startswith(("QUORATE_TEST_", "PYTEST_XDIST_"))
    }
    return subprocess.run(command, cwd=folder, env=variables | plugins, capture_output=True, text=True, timeout=HUNG_S)


def test_every_test_runs_once_and_one_failure_fails_the_whole(tmp_path: Path) -> None:
    checkout(tmp_path)
    (tmp_path / "tests" / "e2e" / "test_kills.py").write_text(MEETS.format("other", "one") + TOO_BUSY_ONCE)
    done = run(tmp_path, "tests")
    assert done.returncode == 1, done.stdout + done.stderr
    lines = done.stdout.splitlines()
    assert re.fullmatch(r"total: 9 passed, 2 failed in \d+ s", lines[-1]), done.stdout
    assert re.search(r"\nfailure in tests/e2e/test_kills.py::test_clock: .*too late", done.stdout)
    again = run(tmp_path, "--second-chance")
    assert again.returncode == 1
    assert "does not list tests/e2e/test_kills.py::test_clock, tests/unit/test_sums.py::test_wrong" in again.stdout


def test_the_longest_file_is_first_in_the_queue(tmp_path: Path) -> None:
    checkout(tmp_path)
    durations = '{"tests/world/test_long.py": {"slow": 1, "wall": 9}, "tests/e2e/test_network.py": {"slow": 5}}'
    (tmp_path / "tests/durations.json").write_text(durations)
    with contextlib.chdir(tmp_path):
        commands = runpy.run_path(str(tmp_path / SCRIPT))["planned"](["tests"], "slow")
    assert commands["queue"][-3:-1] == ["tests/world/test_long.py", "tests/e2e/test_network.py"]
    assert commands["alone"][-1] == "tests/e2e/jobs/test_limits.py"


def test_the_quick_tests_are_two_halves(tmp_path: Path) -> None:
    checkout(tmp_path)
    (tmp_path / "other").touch()
    done = run(tmp_path)
    assert done.returncode == 1
    assert done.stdout.count("test session starts") == 2, "the report of the second half is shown too"
    assert done.stdout.splitlines()[-1].startswith("total: 5 passed, 1 failed in")


def test_the_slow_tests_are_all_that_the_quick_run_leaves_out(tmp_path: Path) -> None:
    checkout(tmp_path)
    done = run(tmp_path, "--slow")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "total: 3 passed in" in done.stdout


def test_the_slow_tests_can_be_chosen_by_file_and_by_name(tmp_path: Path) -> None:
    checkout(tmp_path)
    done = run(tmp_path, "--slow", "tests/e2e/test_network.py::test_long", "tests/world", "tests/unit/test_sums.py")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "total: 2 passed in" in done.stdout


def test_a_run_that_is_killed_fails_the_whole_without_a_second_chance(tmp_path: Path) -> None:
    checkout(tmp_path)
    (tmp_path / "tests" / "e2e" / "test_busy.py").write_text(TOO_BUSY_ONCE)
    (tmp_path / "conftest.py").write_text("import os, sys\nif '--dist=loadfile' in sys.argv: os.kill(os.getpid(), 9)")
    done = run(tmp_path, "tests")
    assert done.returncode == 128 + 9
    assert done.stdout.endswith("; some tests did not run\n")
    assert run(tmp_path, "--second-chance").returncode == 1


@pytest.mark.parametrize("status", [0, 1])
def test_a_run_that_ends_early_gets_no_second_chance_either(tmp_path: Path, status: int) -> None:
    checkout(tmp_path)
    (tmp_path / "tests/e2e/test_busy.py").write_text(TOO_BUSY_ONCE)
    (tmp_path / "tests/e2e/jobs/test_limits.py").write_text(
        f"import os, pytest\n{ALONE}def test_it(): os._exit({status})\n"
    )
    assert run(tmp_path, "tests/e2e").returncode > 1
    assert run(tmp_path, "--second-chance").returncode == 1


def test_workers_that_die_while_they_collect_fail_the_whole(tmp_path: Path) -> None:
    """xdist then reports that there are no tests."""
    checkout(tmp_path)
    (tmp_path / "tests/world/test_fatal.py").write_text("import os\nos._exit(0)\n")
    assert run(tmp_path, "tests/world").returncode > 1


def test_a_listed_test_gets_a_second_chance(tmp_path: Path) -> None:
    checkout(tmp_path)
    (tmp_path / "tests" / "e2e" / "test_busy.py").write_text(TOO_BUSY_ONCE)
    assert run(tmp_path, "tests/e2e").returncode == 1
    again = run(tmp_path, "--second-chance")
    assert again.returncode == 0, again.stdout + again.stderr
    assert re.fullmatch(r"=+ 1 passed in [\d.]+s( \([\d:]+\))? =+", again.stdout.splitlines()[-1])


@pytest.mark.parametrize("causes", [["load"] * 6, [""]], ids=["six tests", "no cause"])
def test_the_list_of_flaky_tests_is_short_and_names_causes(tmp_path: Path, causes: list[str]) -> None:
    checkout(tmp_path)
    lines = [f'test_{number} = "{cause}"' for number, cause in enumerate(causes)]
    (tmp_path / "tests" / "flaky.toml").write_text("\n".join(lines))
    assert "at most 5 tests, each with its suspected cause" in run(tmp_path, "--second-chance").stderr


def test_each_flaky_test_exists() -> None:
    for test in runpy.run_path(str(ROOT / SCRIPT))["read_flaky_tests"]():
        file, _, function = test.partition("[")[0].partition("::")
        assert f"def {function}(" in (ROOT / file).read_text()


def test_arguments_make_one_plain_run(tmp_path: Path) -> None:
    checkout(tmp_path)
    done = run(tmp_path, "tests/unit/test_sums.py", "-k", "one or two")
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.fullmatch(r"=+ 2 passed, 1 deselected in [\d.]+s( \([\d:]+\))? =+", done.stdout.splitlines()[-1])
    assert "total:" not in done.stdout


def test_options_of_pytest_also_count_for_the_slow_tests(tmp_path: Path) -> None:
    checkout(tmp_path)
    done = run(tmp_path, "--slow", "-k", "five or six")
    assert done.returncode == 0, done.stdout + done.stderr
    assert " 1 passed, " in done.stdout.splitlines()[-1]


@pytest.mark.parametrize(("chosen", "count"), [("", 2), ("::test_first", 1), ("::test_second", 1)])
def test_a_single_test_can_run_alone_after_the_rest_of_its_file(tmp_path: Path, chosen: str, count: int) -> None:
    checkout(tmp_path)
    (tmp_path / "tests/unit/test_mixed.py").write_text(MIXED)
    done = run(tmp_path, "--slow", f"tests/unit/test_mixed.py{chosen}")
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"total: {count} passed in" in done.stdout


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ("--quick tests/world tests/wrold", "tests/wrold does not exist"),
        ("--quick tests/e2e/jobs", "no such tests"),
        ("--slow tests/unit", "no such tests"),
        ("--slow tests/world/test_long.py::test_six", "total: no tests"),
    ],
)
def test_a_choice_without_tests_is_no_pass(tmp_path: Path, arguments: str, said: str) -> None:
    checkout(tmp_path)
    done = run(tmp_path, *arguments.split())
    assert done.returncode != 0
    assert said in done.stdout + done.stderr

"""In continuous integration a skip is a failure; on a user's machine it is a skip with its reason."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.feature_table import load_rows
from tests.support.long_mode import list_undrawn
from tests.support.patience import HUNG_S
from tests.support.repository import ROOT

pytestmark = pytest.mark.slow

SKIPS = {
    "in_the_test": 'import pytest\ndef test_it(): pytest.skip("no compiler")\n',
    "by_a_mark": 'import pytest\n@pytest.mark.skip(reason="no compiler")\ndef test_it(): ...\n',
    "in_a_fixture": ('import pytest\n@pytest.fixture\ndef it(): pytest.skip("no compiler")\ndef test_it(it): ...\n'),
    "of_the_module": 'import pytest\npytest.skip("no compiler", allow_module_level=True)\ndef test_it(): ...\n',
    "by_import": 'import pytest\npytest.importorskip("no_such_package", reason="no compiler")\ndef test_it(): ...\n',
}
STAY = {"stays": "import pytest\ndef test_it(): ...\n@pytest.mark.xfail(strict=True)\ndef test_known(): assert False\n"}
HEARS = """import subprocess, sys
ASK = "from signal import *; print(SIG_IGN in map(getsignal, (SIGINT, SIGHUP, SIGQUIT, SIGTERM)))"
def test_it():
    assert subprocess.run([sys.executable, "-c", ASK], capture_output=True, text=True).stdout == "False\\n"
"""
NEEDS_EVIDENCE = f"""import pathlib, sys
sys.path.append({str(ROOT)!r})
from tests.support.verification import genuine_evidence
genuine_evidence.FOLDER = pathlib.Path("absent")
def test_it(): genuine_evidence.genuine("report")
"""
SHARED = """import pytest
@pytest.fixture(scope="module")
def used(): return []
def test_first(used): assert "spoilt" not in used; used.append("first")
@pytest.mark.spoils
@pytest.mark.parametrize("case", "ab")
def test_spoils(used, case): used.append("spoilt"); print("case", case, used.count("spoilt"))
def test_between(used): assert "spoilt" not in used; used.append("between")
@pytest.mark.fresh
def test_fresh(used): assert used == []
"""
VARIANTS = """import pytest
def test_flow(): ...
@pytest.mark.drawn
@pytest.mark.parametrize("case", range(7))
def test_variant(case): ...
"""


def run_tests(folder: Path, texts: dict[str, str], ci: str, background: bool = False) -> list[str]:
    """Run test files under this repository's conftest. What pytest prints, and its status in the first line.

    `background` starts it as `nohup` and a shell do: with signals ignored."""
    shutil.copy(ROOT / "tests" / "conftest.py", folder)
    for name, text in texts.items():
        (folder / f"test_{name}.py").write_text(text)
    (folder / "pytest.ini").write_text("[pytest]\naddopts = -ra\n")
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "--continue-on-collection-errors"]
    environment = os.environ | {"CI": ci, "COLUMNS": "200"}
    if background:
        command = ["sh", "-c", 'trap "" INT HUP QUIT TERM; exec "$@"', "sh", *command]
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=HUNG_S)
    return [str(done.returncode), *done.stdout.splitlines()]


@pytest.fixture(scope="module")
def in_ci(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    return run_tests(tmp_path_factory.mktemp("ci"), SKIPS | STAY, ci="true")


@pytest.fixture(scope="module")
def elsewhere(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    return run_tests(tmp_path_factory.mktemp("user"), SKIPS | STAY, ci="")


def about(name: str, lines: list[str]) -> list[str]:
    """What the closing summary says of one file."""
    return [line for line in lines if line.startswith(("FAILED", "ERROR", "SKIPPED")) and f"test_{name}.py" in line]


@pytest.mark.parametrize("name", SKIPS)
def test_a_skip_fails_in_ci(in_ci: list[str], name: str) -> None:
    assert in_ci[0] == "1"
    (line,) = about(name, in_ci)
    assert line.startswith(("FAILED", "ERROR"))
    assert [line for line in in_ci if f"test_{name}.py" in line and "was skipped" in line and "no compiler" in line]
    assert "skipped" not in in_ci[-1]


@pytest.mark.parametrize("name", SKIPS)
def test_a_skip_is_a_skip_elsewhere(elsewhere: list[str], name: str) -> None:
    assert elsewhere[0] == "0"
    (line,) = about(name, elsewhere)
    assert line.startswith("SKIPPED")
    assert "no compiler" in line


def test_a_pass_and_an_expected_failure_stay_what_they_are(in_ci: list[str], elsewhere: list[str]) -> None:
    assert about("stays", in_ci) == about("stays", elsewhere) == []
    assert "1 passed" in in_ci[-1]
    assert "1 xfailed" in in_ci[-1]


def test_only_the_lack_of_genuine_evidence_may_skip_a_test_in_ci(tmp_path: Path) -> None:
    done = run_tests(tmp_path, {"evidence": NEEDS_EVIDENCE}, ci="true")
    assert (done[0], " 1 skipped " in done[-1]) == ("0", True), done


@pytest.mark.parametrize("markers", ["@m.slow", "@mark.slow\n@m.alone", "@mark.alone"])
def test_a_test_that_the_runner_would_not_find_is_refused(tmp_path: Path, markers: str) -> None:
    done = run_tests(
        tmp_path, {"hidden": f"from pytest import mark, mark as m\n{markers}\ndef test_it(): ...\n"}, ci=""
    )
    assert done[0] == str(int(pytest.ExitCode.USAGE_ERROR))


def test_processes_of_a_run_in_the_background_get_signals(tmp_path: Path) -> None:
    """A shell starts background commands with signals ignored, and every process of a test would inherit that."""
    done = run_tests(tmp_path, {"signal": HEARS}, ci="", background=True)
    assert done[0] == "0", "\n".join(done)


@pytest.mark.parametrize(("order", "cases"), [("", ["case a 1", "case b 2"]), ("--reverse", ["case b 1", "case a 2"])])
def test_shared_fixtures_are_made_anew_where_a_test_says_so(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, order: str, cases: list[str]
) -> None:
    monkeypatch.setenv("PYTEST_ADDOPTS", f"-rP {order}")
    lines = run_tests(tmp_path, {"shared": SHARED}, ci="")
    assert " 5 passed " in lines[-1], lines
    assert [line for line in lines if line.startswith("case ")] == cases


def test_a_run_draws_a_third_of_the_marked_tests_unless_all_are_requested(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def summarize(options: str = "") -> str:
        monkeypatch.setenv("PYTEST_ADDOPTS", options)
        return run_tests(tmp_path, {"variants": VARIANTS}, ci="true")[-1]

    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.delenv("QUORATE_LONG", raising=False)
    assert " 4 passed, 4 deselected " in summarize()
    for request in ("test_variants.py::test_variant", "-k test_variant[", "-m drawn"):
        assert " 7 passed" in summarize(request), request
    monkeypatch.setenv("QUORATE_LONG", "1")
    assert " 8 passed in " in summarize()


def test_the_seed_decides_the_draw_and_a_test_that_a_table_names_always_runs() -> None:
    of_a_feature = next(row.tests[0] for row in load_rows() if row.tests)
    variants = [f"tests/test_variants.py::test_variant[{number}]" for number in range(3)]
    cases = [f"{of_a_feature}[case]", *variants]
    draws = [set(cases).difference(list_undrawn(cases, seed)) for seed in range(100)]
    assert set(map(frozenset, draws)) == {frozenset((cases[0], variant)) for variant in variants}
    assert list_undrawn(cases, 5) == list_undrawn(cases[::-1], 5)

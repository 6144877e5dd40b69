"""`make bench`: every script runs, what it prints becomes a section, and a script that fails is shown as failed."""

from __future__ import annotations

import importlib.util
from pathlib import Path
from types import ModuleType

import pytest
from tests.support.repository import ROOT

pytestmark = pytest.mark.slow


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """The program, looking at an empty folder of scripts."""
    spec = importlib.util.spec_from_file_location("bench", ROOT / "scripts" / "bench.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    monkeypatch.setattr(module, "ROOT", tmp_path)
    (tmp_path / "bench").mkdir()
    (tmp_path / "README.md").write_text(
        "above\n<!-- figures: written by make bench -->\n<!-- end of figures -->\nbelow\n"
    )
    return module


def add_script(bench: ModuleType, name: str, text: str) -> None:
    (bench.ROOT / "bench" / f"{name}.py").write_text(text)


def reporting(ours: float = 151.25, goal: str = "") -> str:
    return f"""import sys
sys.path.append({str(ROOT / "bench")!r})
from _measure import Figure, report
print("warming up")
report("In turns.", [Figure("Jobs", "jobs/s", {ours}, "Ray", 2000, {goal}), Figure("Start", "s", 1, "Ray", 4)])
"""


def results(bench: ModuleType) -> str:
    return (bench.ROOT / "bench" / "RESULTS.md").read_text()


def test_results_are_written(bench: ModuleType, tmp_path: Path) -> None:
    add_script(bench, "shares", reporting())
    add_script(bench, "speed", reporting(17, "at_least=1"))
    add_script(bench, "_shared", "raise SystemExit(1)")
    assert bench.main([]) == 0
    page = results(bench)
    assert "## speed\n\nTook " in page
    assert "In turns." in page
    assert "| Jobs | 17.0 jobs/s | Ray | 2,000 jobs/s | 0.00850 | at least 1: **missed** |" in page
    assert page.count("missed") == page.count("Machine:") == 1
    assert "_shared" not in page
    assert "## shares" not in page
    assert "## shares" in (tmp_path / "bench" / "PRODUCTS.md").read_text()
    readme = (tmp_path / "README.md").read_text()
    assert readme.startswith("above\n")
    assert readme.endswith(
        "|-|\n| Jobs | 151 jobs/s | Ray | 2,000 jobs/s | 0.0756 |\n\n<!-- end of figures -->\nbelow\n"
    )


def test_a_goal_is_a_bound_on_the_ratio(bench: ModuleType) -> None:
    assert bench.goal(0.6, 0.6, None) == "at most 0.6"
    assert bench.goal(0.61, 0.6, None) == "at most 0.6: **missed**"
    assert bench.goal(2, None, 2) == "at least 2"
    assert bench.goal(2, None, None) == ""


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("raise SystemExit('no peer')", "exit code 1"),
        ("print('fast')", "no report"),
        ("print('[1]')", "no report"),
        ("print('{\"speed\": 1}')", "no report"),
        ("", "no report"),
    ],
)
def test_a_failing_script_is_shown_and_the_others_run(bench: ModuleType, text: str, reason: str) -> None:
    add_script(bench, "a_bad", text)
    add_script(bench, "b_good", reporting())
    assert bench.main([]) == 1
    assert reason in results(bench)
    assert "| Jobs | 151 jobs/s |" in results(bench)


def test_a_script_without_end_is_stopped(bench: ModuleType, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bench, "SCRIPT_SECONDS_MAX", 0.2)
    add_script(bench, "hung", "import signal; signal.pause()")
    assert bench.main([]) == 1
    assert "Failed: no end after 0.2 s." in results(bench)


def test_a_section_is_written_before_the_next_script_starts(bench: ModuleType) -> None:
    add_script(bench, "first", reporting())
    add_script(bench, "second", reporting() + "assert '## first' in open('bench/RESULTS.md').read()")
    assert bench.main([]) == 0


def test_one_script_renews_only_its_own_figures(bench: ModuleType) -> None:
    for name in ("size", "speed"):
        add_script(bench, name, reporting())
    assert bench.main([]) == 0
    before = results(bench).partition("## speed")[0]
    for name in ("size", "speed"):
        add_script(bench, name, reporting(160))
    assert bench.main(["speed"]) == 0
    kept, _, renewed = results(bench).partition("## speed")
    assert kept == before
    assert "160 jobs/s" in renewed
    assert "Machine:" not in renewed
    with pytest.raises(SystemExit, match="no script slow"):
        bench.main(["slow"])


def test_a_section_from_another_machine_names_it(bench: ModuleType, tmp_path: Path) -> None:
    (tmp_path / "bench" / "RESULTS.md").write_text("Machine: an abacus.\n")
    add_script(bench, "speed", reporting())
    assert bench.main(["speed"]) == 0
    assert bench.machine() in results(bench).partition("## speed")[2]


def test_a_tiny_run_writes_nothing(bench: ModuleType, tmp_path: Path) -> None:
    add_script(bench, "shares", reporting() + "assert '--tiny' in sys.argv")
    assert bench.main(["--tiny"]) == 0
    assert not (tmp_path / "bench" / "RESULTS.md").exists()
    assert "Jobs" not in (tmp_path / "README.md").read_text()


def test_the_readme_has_the_figures_of_the_results(bench: ModuleType, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bench, "ROOT", ROOT)
    readme = (ROOT / "README.md").read_text()
    assert bench.with_headlines(readme, bench.read_pages()[1]) == readme, "run `make bench`"
    (headlines,) = bench.README_TABLE.findall(readme)
    assert len(headlines.strip().splitlines()[2:]) == len(bench.HEADLINES), "run `make bench`"


def test_the_results_are_complete_and_short(bench: ModuleType, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bench, "ROOT", ROOT)
    measured = {name for name, text in bench.read_pages()[1].items() if "\nFailed: " not in text}
    assert measured == {path.stem for path in (ROOT / "bench").glob("[!_]*.py")}, "run `make bench`"
    assert all((ROOT / "bench" / page).stat().st_size <= 15_000 for page in map(bench.name_page, measured))


def test_an_empty_folder_is_an_error(bench: ModuleType) -> None:
    with pytest.raises(SystemExit, match="there is no script"):
        bench.main([])

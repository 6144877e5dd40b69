"""`make bench`: every script runs, what it prints becomes a section, and a script that fails is shown as failed."""

from __future__ import annotations

import importlib.util
import json
import re
from pathlib import Path
from types import ModuleType

import pytest
from tests.support.repository import ROOT


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """The program, looking at an empty folder of scripts."""
    spec = importlib.util.spec_from_file_location("bench", ROOT / "scripts" / "bench.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    monkeypatch.setattr(module, "BENCH", tmp_path)
    return module


GOOD = """
import json
print("warming up")
print(json.dumps({"figures": {"jobs_per_s": 151.25, "note": "a|b"}, "machine": {"cores": 2}, "peers": {}, "seed": 7}))
"""


def test_results_are_written(bench: ModuleType, tmp_path: Path) -> None:
    (tmp_path / "speed.py").write_text(GOOD)
    (tmp_path / "_shared.py").write_text("raise SystemExit(1)")
    assert bench.main([]) == 0
    page = (tmp_path / "RESULTS.md").read_text()
    assert "## speed" in page
    assert "| jobs_per_s | 151.25 |" in page
    assert "a\\|b" in page
    assert "seed: 7" in page
    assert "_shared" not in page


def test_the_page_begins_with_the_goals_that_were_missed(bench: ModuleType) -> None:
    figures = {
        "jobs_per_s": 90.0, "jobs_goal_min": 100, "jobs_to_goal": 0.9, "start_s": 0.4, "start_goal_max_s": 0.3,
        "size_mib": 5, "size_goal_max_mib": 5, "size_goal_met": True,
    }  # fmt: skip
    told = bench.summary([bench.Outcome("speed", 1.0, {"figures": figures}, "")])
    assert "| speed | jobs_per_s | 90 | 100 |" in told
    assert "| speed | start_s | 0.4 | 0.3 |" in told
    assert "size" not in told
    assert bench.summary([bench.Outcome("speed", 1.0, {}, "no end")]) == "Every goal was reached.\n"


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("raise SystemExit('no peer')", "exit code 1: no peer"),
        ("print('fast')", "Failed"),
        ("print('[1]')", "no JSON object"),
        ("print('{\"speed\": 1}')", "no JSON object with figures"),
        ("", "no JSON object"),
    ],
)
def test_a_failing_script_is_shown_and_the_others_run(
    bench: ModuleType, tmp_path: Path, text: str, reason: str
) -> None:
    (tmp_path / "a_bad.py").write_text(text)
    (tmp_path / "b_good.py").write_text(GOOD)
    assert bench.main([]) == 1
    page = (tmp_path / "RESULTS.md").read_text()
    assert reason in page
    assert "| jobs_per_s | 151.25 |" in page


def test_one_script_renews_only_its_own_figures(bench: ModuleType, tmp_path: Path) -> None:
    missing = GOOD.replace('"note"', '"jobs_goal_min": 200, "note"')
    (tmp_path / "size.py").write_text(missing.replace("151.25", "17"))
    (tmp_path / "speed.py").write_text(missing)
    assert bench.main([]) == 0
    before = (tmp_path / "RESULTS.md").read_text()
    for name in ("size.py", "speed.py"):
        (tmp_path / name).write_text(missing.replace("151.25", "160"))
    assert bench.main(["speed"]) == 0
    assert (tmp_path / "RESULTS.md").read_text() == before.replace("151.25", "160")
    with pytest.raises(SystemExit, match="no script slow"):
        bench.main(["slow"])


def test_the_history_keeps_each_run_with_its_machine(
    bench: ModuleType, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for text in (GOOD, "raise SystemExit(1)", GOOD.replace("151.25", "160").replace('"cores": 2', '"cores": 4')):
        (tmp_path / "speed.py").write_text(text)
        bench.main([])
    assert bench.main(["--history", "speed"]) == 0
    told = capsys.readouterr().out
    assert "| jobs_per_s | 151.25 | 160 |" in told
    assert "| cores | 2 | 4 |" in told
    with pytest.raises(SystemExit, match="no run of size"):
        bench.history_of("size")


def test_every_run_of_the_repository_names_its_machine() -> None:
    runs = [json.loads(line) for line in (ROOT / "bench" / "history.jsonl").read_text().splitlines()]
    assert [run["script"] for run in runs if not {"cpu", "cores"} <= run["machine"].keys()] == []
    sections = re.findall(r"(?m)^## (\w+)$", (ROOT / "bench" / "RESULTS.md").read_text())
    assert set(sections) <= {run["script"] for run in runs}


def test_an_empty_folder_is_an_error(bench: ModuleType) -> None:
    with pytest.raises(SystemExit, match="there is no script"):
        bench.main([])

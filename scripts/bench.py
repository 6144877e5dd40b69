"""Run every script in `bench/` and write `bench/RESULTS.md`.

A bench script is a program `bench/<name>.py` that prints one JSON object as the last line of its standard
output: `figures` (name to number or text), `machine` (facts of the machine) and `peers` (package to version),
and whatever else it wants to keep. Each runs alone, in the order of its name, in a process of its own. A script
that fails or prints something else is listed as failed and makes this program fail; the others still run.
Names given as arguments choose scripts; the page then keeps the sections of the others.

Each report is also added to `bench/history.jsonl`. `--history NAME` prints the runs of one script side by side.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parent.parent
BENCH = ROOT / "bench"
SCRIPT_SECONDS_MAX = 1800
GOAL = re.compile(r"(.+)_goal_(min|max)(?:_.*)?$")
NO_MEASURE = re.compile(r"goal|p90")
HISTORY = "history.jsonl"
MISSED = "Goals that were missed"
INTRODUCTION = """# Results

Written by `make bench`; one section for each script in `bench/`. Figures hold for the machine that is named with them.
"""


class Outcome(NamedTuple):
    """What one script gave: its JSON object, or the reason for none."""

    name: str
    seconds: float
    report: dict[str, Any]
    fault: str


def read_report(output: str) -> dict[str, Any]:
    """The JSON object on the last line of `output`. Raises ValueError when there is none."""
    lines = output.strip().splitlines()
    report = json.loads(lines[-1]) if lines else None
    if not isinstance(report, dict) or not isinstance(report.get("figures"), dict):
        raise ValueError("its last line is no JSON object with figures")
    return report


def run_script(script: Path) -> Outcome:
    """Run one script and read what it printed."""
    started = time.monotonic()
    try:
        done = subprocess.run(
            [sys.executable, str(script)],
            capture_output=True,
            text=True,
            cwd=ROOT,
            timeout=SCRIPT_SECONDS_MAX,
            check=True,
        )
        return Outcome(script.stem, time.monotonic() - started, read_report(done.stdout), "")
    except subprocess.TimeoutExpired:
        fault = f"no end after {SCRIPT_SECONDS_MAX} s"
    except subprocess.CalledProcessError as error:
        words = (error.stderr or "").strip().splitlines()
        fault = f"exit code {error.returncode}: {words[-1] if words else 'no message'}"
    except ValueError as error:
        fault = str(error)
    return Outcome(script.stem, time.monotonic() - started, {}, fault)


def cell(value: object) -> str:
    """One value as the content of a table cell."""
    text = f"{value:.6g}" if isinstance(value, float) else value if isinstance(value, str) else json.dumps(value)
    return text.replace("|", "\\|").replace("\n", " ")


def section(outcome: Outcome) -> str:
    """One outcome in Markdown: a table for each part of the report."""
    lines = [f"## {outcome.name}", ""]
    if outcome.fault:
        return "\n".join([*lines, f"Failed: {outcome.fault}.", ""])
    for part, content in outcome.report.items():
        if isinstance(content, dict):
            lines += [
                f"| {part} | |",
                "| --- | --- |",
                *(f"| {cell(key)} | {cell(content[key])} |" for key in content),
                "",
            ]
        else:
            lines += [f"{part}: {cell(content)}", ""]
    return "\n".join(lines)


def missed_goals(outcome: Outcome) -> list[str]:
    """A row for each figure beyond its goal. `speed_goal_min` is the goal of every figure with `speed` in its name."""
    figures, rows = outcome.report.get("figures", {}), []
    for found in filter(None, map(GOAL.match, figures)):
        name, kind, limit = found[1], found[2], figures[found[0]]
        measured = [figure for figure in figures if name in figure and not NO_MEASURE.search(figure)]
        for figure in measured:
            value = figures[figure]
            if value < limit if kind == "min" else value > limit:
                rows.append(f"| {outcome.name} | {figure} | {cell(value)} | {cell(limit)} |")
    return rows


def summary(outcomes: list[Outcome], older_rows: Iterable[str] = ()) -> str:
    """What a reader should know before the tables."""
    rows = sorted([*older_rows, *(row for outcome in outcomes for row in missed_goals(outcome))])
    if not rows:
        return "Every goal was reached.\n"
    return "\n".join([f"## {MISSED}", "", "| script | figure | is | goal |", "| --- | --- | --- | --- |", *rows, ""])


def page(outcomes: list[Outcome], before: str) -> str:
    """The page with these outcomes, and with what the page `before` says of other scripts."""
    older = {text.partition("\n")[0]: f"## {text}" for text in before.split("\n## ")[1:]}
    missed = older.pop(MISSED, "").splitlines()
    fresh = {outcome.name: section(outcome) for outcome in outcomes}
    others = tuple(f"| {name} |" for name in older if name not in fresh)
    head = summary(outcomes, (row for row in missed if row.startswith(others)))
    return "\n".join([INTRODUCTION, head, *(text for _, text in sorted((older | fresh).items()))])


def present_commit() -> str:
    """With `-dirty` if files differ from it. Empty outside a repository."""
    command = ["git", "describe", "--always", "--dirty", "--exclude=*"]
    try:
        return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()
    except OSError:
        return ""


def add_to_history(outcome: Outcome, commit: str) -> None:
    run = {"script": outcome.name, "date": time.strftime("%Y-%m-%d", time.gmtime()), "commit": commit}
    parts = {part: outcome.report.get(part, {}) for part in ("figures", "machine", "peers")}
    with (BENCH / HISTORY).open("a") as file:
        file.write(json.dumps(run | parts) + "\n")


def history_of(name: str) -> str:
    """A table with a column for each run, the oldest first: its figures, its machine and its peers."""
    runs = [run for run in map(json.loads, (BENCH / HISTORY).read_text().splitlines()) if run["script"] == name]
    if not runs:
        raise SystemExit(f"bench: {HISTORY} has no run of {name}")
    rows = [[name, *(f"{run['date']} {run['commit']}" for run in runs)], ["---"] * (len(runs) + 1)]
    for part in ("figures", "machine", "peers"):
        keys = dict.fromkeys(key for run in runs for key in run[part])
        rows += [[key, *(run[part].get(key, "") for run in runs)] for key in keys]
    return "\n".join(f"| {' | '.join(map(cell, row))} |" for row in rows)


def chosen_scripts(names: list[str]) -> list[Path]:
    """The scripts to run; a name that is none of them ends the program."""
    scripts = {path.stem: path for path in sorted(BENCH.glob("*.py")) if not path.stem.startswith("_")}
    if not scripts:
        raise SystemExit("bench: there is no script in bench/")
    if unknown := [name for name in names if name not in scripts]:
        raise SystemExit(f"bench: no script {', '.join(unknown)} in bench/; there are: {', '.join(scripts)}")
    return [scripts[name] for name in names] if names else list(scripts.values())


def main(arguments: list[str]) -> int:
    """Run the scripts; all of them when no name is given."""
    if arguments[:1] == ["--history"]:
        print(*(history_of(script.stem) for script in chosen_scripts(arguments[1:])), sep="\n\n")
        return 0
    outcomes, commit = [], present_commit()
    for script in chosen_scripts(arguments):
        print(f"bench: {script.stem}", flush=True)
        outcomes.append(run_script(script))
        print(section(outcomes[-1]), flush=True)
        if not outcomes[-1].fault:
            add_to_history(outcomes[-1], commit)
    results = BENCH / "RESULTS.md"
    results.write_text(page(outcomes, results.read_text() if arguments and results.exists() else ""))
    return 1 if any(outcome.fault for outcome in outcomes) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

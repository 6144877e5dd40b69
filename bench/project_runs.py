"""What observing, skipping and publishing cost the author of a project."""

from __future__ import annotations

import itertools
import os
import shutil
import sys
from functools import partial
from pathlib import Path

import msgspec
from _measure import BUILD, QUORATE, Figure, alternating, machine_cpu_s, report, run, sized, workplace
from native import PACKAGES, SCRIPTS
from uv import find_uv_bin

from quorate.client.drafting.request_to_job import builder_of
from quorate.client.local.local_run import build_task, open_native_engine, pack_for_this_machine
from quorate.client.local.machine_limits import with_machine_limits
from quorate.execute.waiting import run_blocking
from quorate.model.runs.trap import RunStatus
from quorate.scripts.request import RunRequest

RECORDING_GOAL, PUBLISHING_GOAL, UNCHANGED_GOAL, LARGE_PROJECT_GOAL = 1.03, 1.2, 0.5, 1.5
MANY_INPUTS_GOAL = 2
SNAKEMAKE = "snakemake==9.13.4"
STEP = """import hashlib
value = open({source!r}, "rb").read()
for _ in range({rounds}):
    value = hashlib.sha256(value).digest()
open({target!r}, "w").write(value.hex())
"""
GATHER = """import csv, glob
with open("all.txt", "w") as gathered:
    for name in sorted(glob.glob("data/*.csv")):
        with open(name) as table:
            gathered.writelines(row["value"] + "\\n" for row in csv.DictReader(table))
"""
TOTAL = 'print(sum(map(int, open("all.txt"))))\n'
RULE = 'rule r{number}:\n    input: {script!r}, {source!r}\n    output: {target!r}\n    shell: "{python} {script}"\n'


def enter(folder: Path) -> None:
    folder.mkdir()
    os.chdir(folder)


def write_steps(count: int, rounds: int) -> list[str]:
    """Write and save steps that each read the file of the one before, and a Snakefile for the same."""
    Path("0.txt").write_text("data")
    scripts = [f"{number}_step.py" for number in range(1, count + 1)]
    rules = []
    for number, script in enumerate(scripts, 1):
        files = {"source": f"{number - 1}.txt", "target": f"{number}.txt"}
        Path(script).write_text(STEP.format(rounds=rounds, **files))
        rules.append(RULE.format(number=number, script=script, python=sys.executable, **files))
    Path("Snakefile").write_text("".join(reversed(rules)))
    run(QUORATE, "run", "--save", scripts[0], *(word for script in scripts[1:] for word in ("--then", script)))
    return scripts


async def time_sandbox(script: str, *, is_observed: bool) -> float:
    request = RunRequest(program=script, runtime="native", readers="")
    draft = with_machine_limits(pack_for_this_machine(builder_of(request).build()))
    async with open_native_engine(draft) as engine:
        done = await engine.run(msgspec.structs.replace(build_task(draft), is_observed=is_observed))
    if done.status is not RunStatus.SUCCESS:
        raise SystemExit(f"{script}: {done.log.decode()}")
    return done.wall_ms / 1000


def recording_figure() -> Figure:
    Path("requirements.txt").write_text("\n".join(PACKAGES) if sized(1, 0) else "")
    Path("empty.py").touch()
    pairs = []
    for script in [shutil.copy(path, ".") for path in SCRIPTS] if sized(1, 0) else ["empty.py"]:
        sides = (partial(time_sandbox, script, is_observed=flag) for flag in (True, False))
        # The packages are prepared before a sandbox's clock starts, so no warm-up is needed.
        pairs.append(alternating(sized(2), *(lambda side=side: run_blocking(side()) for side in sides), warm_ups=0))
    ours, theirs = map(sum, zip(*pairs, strict=True))
    return Figure("Ten native scripts, observed", "s", ours, "not observed", theirs, at_most=RECORDING_GOAL)


def publishing_figures() -> list[Figure]:
    scripts = write_steps(3, sized(1_000_000, 10))
    edits = itertools.count()

    def edit(names: list[str]) -> None:
        for name in names:
            with open(name, "a") as file:
                file.write(f"# edit {next(edits)}\n")

    def timed(names: list[str], *command: str, is_run_first: bool = False) -> float:
        edit(names)
        if is_run_first:
            run(QUORATE, "run")
        return run(QUORATE, *command)[1]

    figures = []
    for name, names, is_run_first in (
        ("`publish` after a run of three steps", scripts, True),
        ("`publish` after an edit of one step", scripts[-1:], False),
    ):
        publish = partial(timed, names, "publish", "a.zip", "--disclose", ".", is_run_first=is_run_first)
        ours, theirs = alternating(sized(3), publish, partial(timed, names, "run"))
        figures.append(Figure(name, "s", ours, "`run` of what changed", theirs, at_most=PUBLISHING_GOAL))
    return figures


def unchanged_figure() -> Figure:
    folder = BUILD / "bench-snakemake"
    if not folder.exists():
        run(find_uv_bin(), "venv", "--python", sys.executable, folder)
    run(find_uv_bin(), "pip", "install", "--compile-bytecode", "--python", folder / "bin" / "python", SNAKEMAKE)
    write_steps(10, 1)
    snakemake = partial(run, folder / "bin" / "snakemake", "--cores", "1")
    ours, theirs = alternating(sized(5), lambda: run(QUORATE, "run")[1], lambda: snakemake()[1])
    return Figure(
        "`run` of ten unchanged steps", "s", ours, SNAKEMAKE.replace("==", " "), theirs, at_most=UNCHANGED_GOAL
    )


def many_inputs_figure() -> Figure:
    """Compare the CPU time of the whole machine, because a warm process does the command's work."""
    Path("data").mkdir()
    for number in range(sized(3000, 3)):
        Path("data", f"{number}.csv").write_text(f"sample,value\n{number},{number % 7}\n")
    Path("gather.py").write_text(GATHER)
    Path("total.py").write_text(TOTAL)
    run(QUORATE, "run", "--save", "gather.py", "--then", "total.py")

    def run_plainly() -> None:
        run(sys.executable, "gather.py")
        run(sys.executable, "total.py")

    sides = (partial(machine_cpu_s, work) for work in (partial(run, QUORATE, "run"), run_plainly))
    ours, theirs = alternating(sized(7), *sides)
    return Figure(
        "CPU of `run` with 3,000 unchanged inputs", "s", ours, "the plain scripts", theirs, at_most=MANY_INPUTS_GOAL
    )


def large_project_figure(top: Path) -> Figure:
    def timed(folder: Path) -> float:
        os.chdir(folder)
        return run(QUORATE, "run", "--force")[1]

    for name, count in (("empty", 0), ("large", sized(100_000, 100))):
        enter(top / name)
        for number in range(count):
            place = Path("data", str(number // 10_000), str(number // 100), f"{number}.csv")
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_text("1")
        write_steps(1, 1)
    ours, theirs = alternating(sized(7), partial(timed, top / "large"), partial(timed, top / "empty"))
    return Figure(
        "A small script among 100,000 files", "s", ours, "an empty project", theirs, at_most=LARGE_PROJECT_GOAL
    )


def main() -> None:
    with workplace() as top:
        os.environ["QUORATE_HOME"] = f"{top}/home"
        enter(top / "recording")
        figures = [recording_figure()]
        enter(top / "publishing")
        figures += publishing_figures()
        if sized(1, 0):
            enter(top / "unchanged")
            figures.append(unchanged_figure())
        enter(top / "inputs")
        figures.append(many_inputs_figure())
        figures.append(large_project_figure(top))
    report("Medians of 2 to 7 runs. Each published step computes for about 2 s.", figures)


if __name__ == "__main__":
    main()

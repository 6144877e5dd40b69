"""What the sandbox adds to building R packages from source, and to a simulation in C.

It needs `micromamba` on PATH, and CRAN or a mirror in QUORATE_CRAN_MIRROR. The peer has the job's versions of R and
gcc. CPU time is that of the whole machine, so nothing else may run. Both sides have downloaded and unpacked R and the
compilers before. A build of Quorate includes linking its environment, and packing and storing its result.
"""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

from _measure import QUORATE, Figure, alternating, machine_cpu_s, report, require_equal, run, sized, workplace
from environments import CREATE, run_plain

from quorate.client.drafting.request_to_job import builder_of
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.package_builds import list_recipes
from quorate.execute.native.store import NativeStore
from quorate.execute.waiting import run_blocking
from quorate.model.locks.environment_lock import C_COMPILER
from quorate.model.locks.source_lock import SourceLock, decode_lock
from quorate.scripts.request import RunRequest

BUILD_GOAL, SIMULATION_GOAL = 1.2, 1.05
PACKAGES = {"digest": "0.6.27", "jsonlite": "1.7.2", "magrittr": "2.0.1", "R6": "2.5.0", "withr": "2.4.2"}
"""conda-forge has none of these versions for this R."""
R_VERSION = "4.4.3"
SIMULATION = """#include <math.h>
#include <stdio.h>
#include <stdlib.h>
int main(int count, char **words) {
    double place = 0, sum = 0;
    for (long step = atol(words[1]); step > 0; step--) {
        double proposal = place + drand48() - 0.5;
        if (log(drand48()) < (place * place - proposal * proposal) / 2) place = proposal;
        sum += cos(place);
    }
    printf("%.3f\\n", sum / atol(words[1]));
}
"""


def lock_packages() -> SourceLock:
    packages = {name: {"Version": version, "Source": "Repository"} for name, version in PACKAGES.items()}
    Path("renv.lock").write_text(json.dumps({"R": {"Version": R_VERSION}, "Packages": packages}))
    Path("a.R").write_text("".join(f"library({name})\n" for name in PACKAGES))
    lock = decode_lock(builder_of(RunRequest(program="a.R", runtime="native", readers="")).build().module)
    assert isinstance(lock, SourceLock)
    require_equal(len(lock.builds), len(PACKAGES))
    return lock


def build_figure(lock: SourceLock, prefix: Path) -> Figure:
    store = NativeStore()
    sources = [shutil.copy(store.files.path(one.source.sha256), one.source.file_name) for one in lock.builds]

    async def build() -> None:
        engine = NativeScripts(store, 1)
        try:
            await engine.make_builder().build_lock(lock)
        finally:
            await engine.close()

    def ours_s() -> float:
        for recipe in list_recipes(lock):
            store.cache.discard(recipe.entry_name)
            store.cache.discard(store.name_entry(recipe.environment))
        return machine_cpu_s(lambda: run_blocking(build()))

    ours, theirs = alternating(
        sized(3), ours_s, lambda: machine_cpu_s(lambda: run_plain(prefix, "R", "CMD", "INSTALL", *sources)), warm_ups=0
    )
    return Figure(f"CPU time of building {len(sources)} R packages", "s", ours, "`R CMD INSTALL`", theirs, BUILD_GOAL)


def simulation_figure(prefix: Path, gcc: str) -> Figure:
    Path("walk.c").write_text(SIMULATION)
    Path("environment.yml").write_text(f"channels: [conda-forge]\ndependencies: [gcc={gcc}]\n")
    Path("run.sh").write_text(f"gcc -O2 walk.c -o /tmp/walk -lm && /tmp/walk {sized(700_000_000, 1000)}\n")
    Path("plain.sh").write_text(Path("run.sh").read_text().replace("/tmp/walk", "./walk"))
    outputs = []

    def ours_s() -> float:
        return machine_cpu_s(lambda: outputs.append(run(QUORATE, "run", "--here", "run.sh")[0]))

    def plain_s() -> float:
        return machine_cpu_s(lambda: outputs.append(run_plain(prefix, "bash", "plain.sh")[0]))

    ours, theirs = alternating(sized(3), ours_s, plain_s)
    require_equal(len(set(outputs)), 1)
    return Figure("CPU time of `run --here` of a simulation in C", "s", ours, "its plain run", theirs, SIMULATION_GOAL)


def main() -> None:
    if not shutil.which("micromamba"):
        raise SystemExit("micromamba is not on PATH; fix: install it from conda-forge")
    with workplace() as top:
        os.environ["QUORATE_HOME"] = f"{top}/home"
        lock = lock_packages()
        gcc = next(one.version for one in lock.tools if one.package == C_COMPILER)
        prefix = top / "peer"
        run(*CREATE, "--prefix", prefix, f"r-base={R_VERSION}", f"gcc={gcc}", "bash")
        figures = [build_figure(lock, prefix)]
        (top / "simulation").mkdir()
        os.chdir(top / "simulation")
        figures.append(simulation_figure(prefix, gcc))
    report("Medians of 3 alternating runs. The simulation includes compiling it.", figures)


if __name__ == "__main__":
    main()

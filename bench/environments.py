"""A project's own environment beside the ordinary tools: an R analysis, and a notebook with pandas 1.0 on Python 3.8.

It needs `micromamba` on PATH. Processor time is that of a lone provider with its supervisors and jails. A first use
starts with empty caches on both sides, so it includes solving and downloading; it is measured once. A second use runs
an empty program with `--here`. Quorate compiles the modules of wheels when it unpacks them, so uv is told to do that
too. Without that option, uv installs wheels several times faster.
"""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from _measure import (
    QUORATE,
    Figure,
    alternating,
    children_cpu_s,
    report,
    require_equal,
    run,
    seconds_of,
    sized,
    workplace,
)
from _network import Network, network
from uv import find_uv_bin

CPU_GOAL, FIRST_USE_GOAL, SECOND_USE_ALLOWANCE_S = 1.1, 1.5, 0.3
PROJECTS = Path(__file__).with_name("environment_projects").resolve()
ONE_THREAD = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
HERE = (QUORATE, "run", "--here", "--runtime", "native")
CREATE = ("micromamba", "create", "--yes", "--quiet", "--no-rc", "--override-channels", "--channel=conda-forge")


class Project(NamedTuple):
    """`empty` is a program that needs the environment and does nothing. `install` makes the peer's environment below
    a prefix, in which `interpreter` runs a script and `command` runs the `program`."""

    name: str
    language: str
    folder: str
    program: str
    empty: str
    interpreter: str
    command: tuple[str, ...]
    installer: str
    install: Callable[[Path], None]


def install_r(prefix: Path) -> None:
    run(*CREATE, "--prefix", prefix, "--file", "environment.yml", MAMBA_ROOT_PREFIX=f"{prefix}-cache")


def install_python(prefix: Path) -> None:
    run(*CREATE, "--prefix", prefix, "python=3.8", MAMBA_ROOT_PREFIX=f"{prefix}-cache")
    add_wheels(prefix, "--requirement", "requirements.txt")


def add_wheels(prefix: Path, *words: str) -> None:
    run(find_uv_bin(), "pip", "install", "--no-cache", "--compile-bytecode", "--python", prefix / "bin/python", *words)


R = Project("an R analysis", "R", "r", "study.R", "empty.R", "Rscript", ("Rscript",), "`micromamba create`", install_r)
NOTEBOOK = Project(
    name="a pandas 1.0 notebook",
    language="Python 3.8",
    folder="notebook",
    program="sales.ipynb",
    empty="empty.py",
    interpreter="python",
    command=("jupyter", "nbconvert", "--execute", "--to=notebook", "--stdout"),
    installer="`micromamba create` and `uv pip install --compile-bytecode`",
    install=install_python,
)


def run_plain(prefix: Path, program: str, *words: str) -> tuple[bytes, float]:
    return run(prefix / "bin" / program, *words, PATH=f"{prefix}/bin:{os.environ['PATH']}", **ONE_THREAD)


def cpu_figure(project: Project, prefix: Path, net: Network) -> Figure:
    outputs = {}

    def plain_s() -> float:
        before = children_cpu_s()
        outputs["plain"] = run_plain(prefix, *project.command, project.program)[0]
        return children_cpu_s() - before

    def provider_s() -> float:
        before = net.cpu_s("provider")
        words = ("run", "--proof", "trust", "--out", f"{prefix}-results", project.program)
        outputs["ours"] = run(QUORATE, *words, QUORATE_HOME=str(net.home))[0]
        time.sleep(0.2)  # until the jail is reaped
        return net.cpu_s("provider") - before

    plain, ours = alternating(sized(3), plain_s, provider_s)
    require_equal(outputs["ours"].splitlines()[-1] in outputs["plain"], True)
    return Figure(
        f"CPU time of {project.name}", "s", ours, f"`{' '.join(project.command[:2])}`", plain, at_most=CPU_GOAL
    )


def use_figures(project: Project, prefix: Path, bare_script: Path) -> Iterator[Figure]:
    """`bare_script` is an empty Python script outside the project."""
    Path(project.empty).touch()
    first_s = run(*HERE, project.empty)[1]
    installer_s = seconds_of(lambda: project.install(prefix))
    second_s, plain_s, bare_s = alternating(
        sized(5),
        lambda: run(*HERE, project.empty)[1],
        lambda: run_plain(prefix, project.interpreter, project.empty)[1],
        lambda: run(*HERE, bare_script)[1],
    )
    name = project.language
    yield Figure(
        f"First use of {name}", "s", first_s - second_s, project.installer, installer_s, at_most=FIRST_USE_GOAL
    )
    peer = f"an empty job, the start of `{project.interpreter}` and {SECOND_USE_ALLOWANCE_S} s"
    yield Figure(f"Second use of {name}", "s", second_s, peer, bare_s + plain_s + SECOND_USE_ALLOWANCE_S, at_most=1)


def main() -> None:
    if not shutil.which("micromamba"):
        raise SystemExit("micromamba is not on PATH; fix: install it from conda-forge")
    figures: list[Figure] = []
    with workplace() as top:
        os.environ.update(QUORATE_RUNTIMES=f"{top}/runtimes", XDG_CACHE_HOME=f"{top}/cache", PIP_NO_CACHE_DIR="1")
        os.environ.update(QUORATE_HOME=f"{top}/home")
        run(QUORATE, "runtime", "add", "native")
        (top / "bare.py").touch()
        for project in (R, NOTEBOOK):
            os.chdir(shutil.copytree(PROJECTS / project.folder, top / project.folder))
            figures += use_figures(project, top / f"{project.folder}-peer", top / "bare.py")
        add_wheels(top / "notebook-peer", "nbconvert", "ipykernel")
        with network(1) as net:
            for project in (R, NOTEBOOK):
                os.chdir(top / project.folder)
                figures.append(cpu_figure(project, top / f"{project.folder}-peer", net))
    method = "The projects of `environment_projects/`. "
    method += "CPU times are medians of 3 alternating runs, and second uses of 5."
    report(method, sorted(figures, key=lambda figure: not figure.name.startswith("CPU")))


if __name__ == "__main__":
    main()

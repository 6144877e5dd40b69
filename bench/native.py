"""The native lane beside plain Python with the same build and the same wheels, in turns.

Processor time is that of a lone provider with its supervisors and jails, so that neither side shares its core. The time
at the prompt is that of four providers, beside four plain runs that start together.
"""

from __future__ import annotations

import asyncio
import json
import os
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import rattler
from _machine import facts, use_cores
from _network import ROOT, Network, descendants, network
from uv import find_uv_bin

from quorate.execute.native.root import root_packages

PAIRS = 3
MEDIAN_GOAL, WORST_GOAL, SMALL_GOAL, PROMPT_GOAL, FIRST_USE_GOAL = 1.15, 1.3, 1.2, 1.2, 2
PROMPT_ALLOWANCE_S = 0.3
PACKAGES = ("pandas", "scikit-learn", "duckdb", "polars", "xgboost-cpu", "opencv-python-headless", "matplotlib")
SCRIPTS = sorted(Path(__file__).with_name("native_scripts").glob("*.py"))
SMALL = 'import pandas as pd\nprint(pd.DataFrame({"shop": list("aba"), "amount": [1, 2, 3]}).groupby("shop").sum())\n'
PEER = ROOT / "build" / "bench-native"
PYTHON = PEER / "venv" / "bin" / "python"
QUORATE = Path(sys.executable).with_name("quorate")
RUN = (QUORATE, "run", "--runtime", "native")
INSTALL = (find_uv_bin(), "pip", "install", "--compile-bytecode", "--python", PYTHON)
ONE_THREAD = dict.fromkeys(("OMP_NUM_THREADS", "POLARS_MAX_THREADS", "OPENCV_FOR_THREADS_NUM"), "1")


def typed(*command: str | Path, times: int = 1, **variables: str) -> tuple[bytes, float]:
    """Output and seconds of a command that starts so many `times` at once."""
    environment = os.environ | ONE_THREAD | {"VIRTUAL_ENV": str(PEER / "venv"), **variables}
    environment.pop("PYTHONUNBUFFERED", None)
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    began = time.perf_counter()
    for process in [subprocess.Popen(command, env=environment, **pipes) for _ in range(times)]:
        output, log = process.communicate()
        if process.returncode:
            raise SystemExit(log.decode())
    return output, time.perf_counter() - began


def install_peer() -> None:
    name = next(one.file_name for one in root_packages() if one.file_name.startswith("python-3"))
    if not PYTHON.exists():
        wanted = "{} =={} {}".format(*name.removesuffix(".conda").split("-"))
        system = rattler.VirtualPackage.detect()
        records = asyncio.run(rattler.solve(["conda-forge"], [wanted], virtual_packages=system))
        asyncio.run(rattler.install(records, PEER / "conda", show_progress=False))
        typed(find_uv_bin(), "venv", "--python", PEER / "conda" / "bin" / "python", PEER / "venv")
    typed(*INSTALL, *PACKAGES)


def provider_cpu_s(net: Network) -> float:
    """With the processes that have ended (proc(5): cutime and cstime)."""
    time.sleep(0.2)  # until the warden is reaped
    top = net.pids["provider-1"]
    lines = (Path(f"/proc/{pid}/stat").read_text() for pid in (top, *descendants(top)))
    ticks = sum(int(field) for line in lines for field in line.rpartition(")")[2].split()[11:15])
    return ticks / os.sysconf("SC_CLK_TCK")


def children_cpu_s() -> float:
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def cpu_pair(net: Network, script: str) -> tuple[float, float]:
    before = children_cpu_s()
    expected, _ = typed(PYTHON, script)
    plain_s = children_cpu_s() - before
    before = provider_cpu_s(net)
    output, _ = typed(*RUN, "--proof", "trust", script, QUORATE_HOME=str(net.home))
    if output != expected:
        raise SystemExit(f"{script} printed {output[:200]!r}, and {expected[:200]!r} in plain Python")
    return plain_s, provider_cpu_s(net) - before


def prompt_pair(net: Network, script: str) -> tuple[float, float]:
    return typed(PYTHON, script, times=4)[1], typed(*RUN, script, QUORATE_HOME=str(net.home))[1]


def first_use_pair() -> tuple[float, float]:
    """Seconds for uv, and those by which the first run in a new store is slower than the second."""
    with tempfile.TemporaryDirectory(dir=ROOT / "build") as folder:
        new = {"QUORATE_RUNTIMES": f"{folder}/runtimes", "QUORATE_HOME": f"{folder}/home", "PIP_NO_CACHE_DIR": "1"}
        typed(QUORATE, "runtime", "add", "native", **new)
        typed(*RUN, "--here", "loop.py", **new)
        first_s, second_s = (typed(*RUN, "--here", "small.py", **new)[1] for _ in range(2))
        return typed(*INSTALL, "--no-cache", "--target", f"{folder}/site", "pandas")[1], first_s - second_s


def medians(pairs: list[tuple[float, float]]) -> tuple[float, ...]:
    return tuple(round(statistics.median(side), 3) for side in zip(*pairs, strict=True))


def main() -> None:
    use_cores(2)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    install_peer()
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        names = [Path(shutil.copy(script, folder)).name for script in SCRIPTS]
        Path("small.py").write_text(SMALL)
        with network(1) as net:
            cpu = {name: medians([cpu_pair(net, name) for _ in range(1 + PAIRS)][1:]) for name in (*names, "small.py")}
        with network(4) as net:
            plain_s, prompt_s = medians([prompt_pair(net, "groups.py") for _ in range(1 + PAIRS)][1:])
            machine = facts(net.home)
        uv_s, first_s = medians([first_use_pair() for _ in range(3)])
        os.chdir(ROOT)
    ratios = {name: job_s / own_s for name, (own_s, job_s) in cpu.items()}
    measured = {
        "small_pandas_cpu_ratio": (ratios.pop("small.py"), SMALL_GOAL),
        "median_cpu_ratio": (statistics.median(ratios.values()), MEDIAN_GOAL),
        "worst_cpu_ratio": (max(ratios.values()), WORST_GOAL),
        "prompt_less_allowance_ratio": ((prompt_s - PROMPT_ALLOWANCE_S) / plain_s, PROMPT_GOAL),
        "first_use_ratio": (first_s / uv_s, FIRST_USE_GOAL),
    }
    figures: dict[str, float] = {"goal_met": all(ratio <= goal for ratio, goal in measured.values())}
    for name, (ratio, goal) in measured.items():
        figures |= {name: round(ratio, 2), f"{name}_goal_max": goal}
    seconds = cpu | {"prompt": (plain_s, prompt_s), "first use": (uv_s, first_s)}
    listed = json.loads(typed(find_uv_bin(), "pip", "list", "--format", "json")[0])
    peers = {one["name"]: one["version"] for one in listed if one["name"] in PACKAGES}
    print(json.dumps({"figures": figures, "seconds, peer and ours": seconds, "machine": machine, "peers": peers}))


if __name__ == "__main__":
    main()

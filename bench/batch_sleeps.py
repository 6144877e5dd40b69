"""A batch of runs that sleep, beside Slurm with four copies of each on as many slots. It needs root, OpenSSH and Slurm.

The script is native, because a sleep in WebAssembly returns at once. The runs need no processor while they sleep, so
two cores can hold all slots. Each side's time is from its first command until it has all results.
"""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path
from unittest.mock import patch

from _measure import QUORATE, Figure, report, require_equal, run, seconds_of, sized, workplace
from _network import network

sys.path.insert(0, str(Path(__file__).parents[1]))
from tests.support.machines.slurm_lab import open_plain_cluster

RUNS = sized(300, 12)
SLEEP_S = sized(10, 1)
COPIES = 4
PROVIDERS = sized(12, 4)
SLOTS_EACH = 4
SLOTS = PROVIDERS * SLOTS_EACH
IDEAL_S = RUNS * COPIES * SLEEP_S / SLOTS
FILES = {f"in/{number}": str(number) for number in range(1, RUNS + 1)} | {
    "sleep.py": f"import sys, time\ntime.sleep({SLEEP_S})\nprint(open(sys.argv[1]).read())\n"
}
PRINTED = sorted(f"{number}\n" for number in range(1, RUNS + 1))
METHOD = (
    f"A native Python script at {PROVIDERS} local providers with {SLOTS_EACH} slots each, with the default vote of "
    f"{COPIES}, after one job that has warmed the caches. Slurm has its defaults, {SLOTS} slots on two nodes, and "
    f"{COPIES} arrays. Each side ran once. Without any overhead, the slots would need {IDEAL_S:.0f} s."
)


def measure_batch_s() -> float:
    slots = patch("quorate.node.deployment.configs.slots_for_each", lambda providers: SLOTS_EACH)
    with workplace(), slots, network(PROVIDERS) as net:
        Path("in").mkdir()
        for name, text in FILES.items():
            Path(name).write_text(text)
        start = (QUORATE, "--home", net.home)
        run(*start, "run", "--away", "--each", "in/1", "--out", "warm", "sleep.py")
        printed, submit_s = run(*start, "submit", "--json", "--each", "in/*", "sleep.py")
        _, watch_s = run(*start, "status", json.loads(printed)["batch"], "--watch")
        require_equal(sorted(path.read_text() for path in Path("elements").glob("*/*")), PRINTED)
    # A vote needs three of its four copies, and no schedule is faster than that.
    if submit_s + watch_s < IDEAL_S * (COPIES - 1) / COPIES:
        raise SystemExit("the runs have not held their slots while they slept")
    return submit_s + watch_s


def measure_slurm_s() -> float:
    with open_plain_cluster(slots=SLOTS // 2) as cluster:
        cluster.write("study", FILES, cluster.login)
        command = "--wrap=python3 sleep.py in/$SLURM_ARRAY_TASK_ID"
        words = (f"--chdir={cluster.project}", "--mem=100M", f"--array=1-{RUNS}", command)

        def run_arrays() -> None:
            for _ in range(COPIES):
                cluster.lab.run_as_user(cluster.login, "sbatch", *words).check_returncode()
            while cluster.administer("squeue -h"):  # sbatch --wait looks ever less often
                time.sleep(1)

        seconds = seconds_of(run_arrays)
        require_equal(sorted(path.read_text() for path in cluster.project.glob("*.out")), sorted(COPIES * PRINTED))
    return seconds


def main() -> None:
    name = f"A batch of {RUNS} runs that sleep for {SLEEP_S} s, on {SLOTS} slots"
    theirs = measure_slurm_s()
    report(METHOD, [Figure(name, "s", measure_batch_s(), f"Slurm with {COPIES} copies", theirs, at_most=1.2)])


if __name__ == "__main__":
    main()

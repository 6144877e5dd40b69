"""What a first `publish` costs an author whose old results lie in the project, once the packages are cached."""

from __future__ import annotations

import itertools
import os
import zipfile
from functools import partial
from pathlib import Path

from _measure import BUILD, QUORATE, Figure, alternating, machine_cpu_s, report, require_equal, run, sized, workplace
from native import ONE_THREAD, make_native_venv
from uv import find_uv_bin

GOAL = 2.3
PEER = BUILD / "bench-first-publish"
ROUNDS = sized(10_000_000, 10)
CHAIN = f"""import hashlib

def chain(value):
    for _ in range({ROUNDS}):
        value = hashlib.sha256(value).digest()
    return value.hex()
"""
TABLES = """import os
from chain import chain

value = chain(open("data/visits.csv", "rb").read())
for number in range(8):
    name = f"results/{number}.txt"
    if os.path.exists(name):
        os.remove(name)
    with open(name, "w") as file:
        file.write(value)
"""
FIGURES = f"""import matplotlib.pyplot as plt
import pandas as pd

visits = pd.read_csv("data/visits.csv")
for number in range({sized(15)}):
    means = [visits.sample(frac=1, replace=True, random_state=seed).days.mean() for seed in range({sized(2000)})]
    plt.hist(means, bins=10 + number)
    plt.savefig(f"results/{{number}}.png")
    plt.close()
visits.describe().to_csv("results/0.txt")
"""
RULES = """results/0.txt: results/value.txt
\tcp results/value.txt results/0.txt
results/value.txt: data/visits.csv chain.py
\tpython -c 'import sys, chain; print(chain.chain(sys.stdin.buffer.read()))' < data/visits.csv > results/value.txt
"""
VISITS = "days\n" + "".join(f"{number * 7 % 31}\n" for number in range(500))
PROJECTS = {
    "a script with a module": ({"a.py": TABLES, "chain.py": CHAIN}, ("python", "a.py")),
    "pandas and 15 figures": ({"a.py": FIGURES}, ("python", "a.py")),
    "make inside a shell script": ({"a.sh": "make -s", "Makefile": RULES, "chain.py": CHAIN}, ("bash", "a.sh")),
}
_NUMBERS = itertools.count()


def enter_new_project(top: Path, files: dict[str, str]) -> None:
    """Write the project into a directory of which Quorate has no record."""
    folder = top / str(next(_NUMBERS))
    (folder / "data").mkdir(parents=True)
    (folder / "results").mkdir()
    os.chdir(folder)
    for name, text in {**files, "data/visits.csv": VISITS}.items():
        Path(name).write_text(text)


def measure_project(top: Path, name: str) -> Figure:
    files, command = PROJECTS[name]

    def run_plainly() -> float:
        enter_new_project(top, files)
        return machine_cpu_s(partial(run, *command))

    def publish() -> float:
        run_plainly()
        expected = Path("results/0.txt").read_bytes()
        cpu_s = machine_cpu_s(partial(run, QUORATE, "run", "--bundle", "a.zip", "--disclose", ".", command[-1]))
        with zipfile.ZipFile("a.zip") as bundle:
            require_equal(bundle.read("out/results/0.txt"), expected)
        return cpu_s

    ours, theirs = alternating(sized(3), publish, run_plainly)
    return Figure(f"CPU of a first `publish`: {name}", "s", ours, "a plain run", theirs, at_most=GOAL)


def main() -> None:
    python = make_native_venv(PEER)
    run(find_uv_bin(), "pip", "install", "--compile-bytecode", "--python", python, "pandas", "matplotlib")
    os.environ |= {**ONE_THREAD, "VIRTUAL_ENV": str(PEER / "venv"), "PATH": f"{python.parent}:{os.environ['PATH']}"}
    with workplace() as top:
        os.environ["QUORATE_HOME"] = f"{top}/home"
        figures = [measure_project(top, name) for name in PROJECTS]
    report("Medians of 3 runs, in CPU time of the whole machine. A plain run has left its results.", figures)


if __name__ == "__main__":
    main()

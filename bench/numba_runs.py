"""What a second run of UMAP costs, whose functions numba compiles.

The peer has the runtime's build of Python, the job's versions of all packages, one thread, and the cache that its own
first run has left. The two first runs take minutes, so they run side by side, and are not timed.
"""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from _measure import BUILD, QUORATE, Figure, alternating, report, require_equal, run, sized, workplace
from native import make_native_venv
from uv import find_uv_bin

from quorate.client.drafting.request_to_job import builder_of
from quorate.execute.native.program import lock_of
from quorate.scripts.request import RunRequest

GOAL = 1.5
SCRIPT = """import umap
from sklearn import datasets
print(umap.UMAP(random_state=0, n_epochs=60).fit_transform(datasets.load_digits().data[:700])[0])
"""
TINY_SCRIPT = "import tqdm\nprint(700)\n"


def main() -> None:
    for name in ("OPENBLAS_CORETYPE", "OPENBLAS_L2_SIZE", "PYTHONDONTWRITEBYTECODE"):
        os.environ.pop(name, None)
    python = make_native_venv(BUILD / "bench-numba")
    with workplace() as top:
        os.environ["QUORATE_HOME"] = f"{top}/home"
        script = SCRIPT if sized(1, 0) else TINY_SCRIPT
        Path("a.py").write_text(script)
        lock = lock_of(builder_of(RunRequest(program="a.py", runtime="native", readers="")).build().module)
        pins = (f"{one.package}=={one.version}" for one in lock.wheels)
        run(find_uv_bin(), "pip", "install", "--python", python, *pins)
        Path("compile.py").write_text(script.replace("700", "100"))

        def run_plain() -> float:
            return run(python, "a.py", OMP_NUM_THREADS="1", NUMBA_NUM_THREADS="1")[1]

        def run_edited() -> float:
            Path("a.py").write_text(Path("a.py").read_text() + "#\n")
            return run(QUORATE, "run")[1]

        with ThreadPoolExecutor() as pool:
            first = pool.submit(run_plain)
            output, _ = run(QUORATE, "run", "--save", "--env=NUMBA_CACHE_DIR=compiled", "compile.py", "--then", "a.py")
            first.result()
        with_step, theirs = alternating(sized(3), run_edited, run_plain, warm_ups=0)
        os.remove("quorate.toml")
        cold_output, alone = run(QUORATE, "run", "--here", "--runtime", "native", "a.py")
        require_equal(output.splitlines()[-1], cold_output.strip())
    peer = "plain Python"
    figures = [
        Figure("A second run of UMAP", "s", alone, peer, theirs, GOAL),
        Figure("The same, after a skipped step that compiles", "s", with_step, peer, theirs, GOAL),
    ]
    report("700 rows. The slow run is measured once, and the others are medians of 3.", figures)


if __name__ == "__main__":
    main()

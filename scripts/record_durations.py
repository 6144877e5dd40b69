"""Write tests/durations.json from the times that `tests/support/cpu_time.py` has left in a directory.

`.ci/run --all` runs this at its end. A file keeps its earlier time if none was measured.
"""

from __future__ import annotations

import json
import sys
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
DURATIONS = ROOT / "tests" / "durations.json"


def add_up(folder: Path) -> dict[str, dict[str, float]]:
    """Return the CPU seconds of each file's quick and slow tests, and as `wall` how long the slow ones have taken,
    which includes their waiting. Only the last run of a test counts."""
    logs = sorted(folder.glob("*.jsonl"), key=lambda log: log.stat().st_mtime_ns)
    tests = {test["name"]: test for log in logs for test in map(json.loads, log.read_text().splitlines())}
    sums: Counter[tuple[str, str]] = Counter()
    for name, test in tests.items():
        sums[name.partition("::")[0], "slow" if test["is_slow"] else "quick"] += test["cpu_s"]
        if test["is_slow"]:
            sums[name.partition("::")[0], "wall"] += test["wall_s"]
    files: dict[str, dict[str, float]] = {}
    for (file, kind), cpu_s in sums.items():
        files.setdefault(file, {})[kind] = round(cpu_s, 1)
    return files


def main(folder: Path) -> None:
    durations = json.loads(DURATIONS.read_text())
    for file, times in add_up(folder).items():
        durations[file] = durations.get(file, {}) | times
    kept = sorted(file for file in durations if (ROOT / file).exists())
    lines = (f"{json.dumps(file)}: {json.dumps(durations[file], sort_keys=True)}" for file in kept)
    DURATIONS.write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))

"""DBOS on SQLite: a no-op as a durable workflow. A peer of `durable_jobs.py`: `python dbos_sqlite.py JOBS ROUNDS`.

Workflows are started directly, which is faster than through a queue. SQLite's defaults for durability stand: a rollback
journal and `synchronous=FULL`. The database lies in the working folder.
"""

from __future__ import annotations

import json
import statistics
import sys
import time
from importlib.metadata import version
from pathlib import Path

from dbos import DBOS

WARM_UP_JOBS = 10


@DBOS.workflow()
def noop() -> int:
    return 7


def jobs_per_s(jobs: int) -> float:
    """From the first start to the last result."""
    began = time.perf_counter()
    handles = [DBOS.start_workflow(noop) for _ in range(jobs)]
    assert all(handle.get_result() == 7 for handle in handles)
    return jobs / (time.perf_counter() - began)


def main() -> None:
    jobs, rounds = map(int, sys.argv[1:])
    DBOS(
        config={
            "name": "noop",
            "system_database_url": f"sqlite:///{Path.cwd()}/dbos.sqlite",
            "run_admin_server": False,
            "enable_otlp": False,
            "log_level": "ERROR",
        }
    )
    DBOS.launch()
    try:
        jobs_per_s(WARM_UP_JOBS)
        rate = statistics.median(jobs_per_s(jobs) for _ in range(rounds))
    finally:
        DBOS.destroy()
    print(json.dumps({"jobs_per_s": rate, "version": version("dbos")}))


if __name__ == "__main__":
    main()

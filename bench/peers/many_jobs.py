"""Runs no-op jobs on the network under QUORATE_HOME, with whichever commit of Quorate this Python imports. For
`growth.py`: `many_jobs.py JOBS INPUT_BYTES public|private`."""

from __future__ import annotations

import os
import sys

from private_jobs import ECHO

import quorate

AT_ONCE = 500


def draft(input_bytes: int, level: str) -> quorate.Draft:
    job, given = quorate.Job.builder().wasm(ECHO), os.urandom(input_bytes)
    if level == "private":
        return job.private_input(given).with_ownership_proof().replication(3).build()
    return job.public_input(given).proof("trust").build()


def main() -> None:
    jobs, input_bytes, level = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
    with quorate.connect() as client:
        for left in range(jobs, 0, -AT_ONCE):
            views = client.wait_all(client.submit_many([draft(input_bytes, level) for _ in range(min(left, AT_ONCE))]))
            if failed := [view for view in views if view.state != "completed"]:
                raise SystemExit(f"{len(failed)} jobs ended otherwise: {failed[0].detail}")


if __name__ == "__main__":
    main()

"""The client of `sealed_jobs.py`. It runs under this checkout and under the release: `_sealed_client.py HOME`.

Each line of input is the size of a batch, or `alone`. The answer is a line with seconds and its own processor seconds.
"""

from __future__ import annotations

import os
import sys
import time

from _measure import (
    require_equal,
)
from _noop import ECHO, INPUT_BYTES, drained_s

import quorate


def draft() -> quorate.Draft:
    job = quorate.Job.builder().wasm(ECHO).private_input(os.urandom(INPUT_BYTES))
    return job.with_ownership_proof().replication(3).build()


def alone_s(client: quorate.Quorate) -> float:
    """Until the result is open. The settlement follows off the clock."""
    one = draft()
    began = time.perf_counter()
    job = client.submit(one)
    require_equal(client.wait(job, final=False).decrypt(), one.input)
    seconds = time.perf_counter() - began
    client.wait_settled(job)
    return seconds


def main() -> None:
    with quorate.connect(sys.argv[1]) as client:
        for line in map(str.strip, sys.stdin):
            began = time.process_time()
            seconds = alone_s(client) if line == "alone" else drained_s(client, [draft() for _ in range(int(line))])
            print(seconds, time.process_time() - began, flush=True)


if __name__ == "__main__":
    main()

"""A network of the commit of Quorate whose `src` the interpreter names, with as many private no-op jobs as the second
argument says. `reading.py` profiles it with none and with one."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from pathlib import Path

from private_jobs import draft

import quorate

IDLE_S = 5
"""What a network does without any job happens in this time."""


def main() -> None:
    home, jobs = Path(sys.argv[1]), int(sys.argv[2])
    os.environ["QUORATE_HOME"] = str(home)
    command = [sys.executable, "-m", "quorate", "localnet"]
    subprocess.run([*command, "up", "--nodes", "3"], check=True, stdout=subprocess.DEVNULL)
    try:
        time.sleep(IDLE_S)
        with quorate.connect(home) as client:
            for _ in range(jobs):
                client.wait(client.submit(draft()))
    finally:
        subprocess.run([*command, "down"], check=False, stdout=subprocess.DEVNULL)


if __name__ == "__main__":
    main()

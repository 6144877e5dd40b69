"""How soon do 250 members, which have only the transport, recover from a partition?

`--members=N` selects another size. It needs root and the packages of `tests/support/machines/hosts.py`.
"""

from __future__ import annotations

import argparse
import sys
import time

from _measure import ROOT, Figure, report, sized

sys.path.insert(0, str(ROOT))

from tests.support.machines.hosts import lacking
from tests.support.transport.transport_member import REQUESTER
from tests.support.transport.transport_mesh import MEMBERS_PER_PROCESS, formed_mesh

PARTITION_S, RECOVERY_S_MAX = 30, 30
MEMBERS_MIN = 8
METHOD = (
    f"Members have only the transport. Half of them and one of three hubs are cut off for {PARTITION_S} s. They have "
    "recovered when the requester has a response from everybody, and each member from two others. Up to "
    f"{MEMBERS_PER_PROCESS} members share a process; to save threads, they send and receive frames without any, and "
    "check their links only every 3 s. The hubs, two further members and all cryptography are unchanged."
)


def measure(members: int) -> list[Figure]:
    with formed_mesh(members, saves_threads=True) as mesh:
        formed = mesh.read_counts()
        print(time.strftime("%T"), f"{members} members have met: {dict(formed)}", file=sys.stderr)
        with mesh.partitioned():
            time.sleep(PARTITION_S)
            (peers,) = mesh.call([(REQUESTER, "count_peers")])
            print(time.strftime("%T"), f"the partition ends; the requester has {peers} peers", file=sys.stderr)
            before = mesh.read_counts()
            healed_at = time.monotonic()
        mesh.await_echoes(mesh.list_usual_pairs())
        recovery_s = time.monotonic() - healed_at
        used = mesh.read_counts() - before
    name = f"Recovery of {members} members"
    return [
        Figure(name, "s", recovery_s, "the limit", RECOVERY_S_MAX, at_most=1),
        Figure(name, "CPU s", used["cpu_s"], "their start", formed["cpu_s"]),
        Figure(name, "key requests", used["key_requests"], "their start", formed["key_requests"]),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--members", type=int, default=sized(250, 18))
    parser.add_argument("--tiny", action="store_true", help="only show that the benchmark works")
    members = parser.parse_args().members
    if members < MEMBERS_MIN:
        parser.error(f"--members must be at least {MEMBERS_MIN}")
    if lacking():
        raise SystemExit(lacking())
    report(METHOD, measure(members))


if __name__ == "__main__":
    main()

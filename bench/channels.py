"""Public no-op jobs for one provider on two cores: through a channel, and each through its own escrow.

Both ways count until the last job is paid. The channel's time includes its opening and its closing.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import sqlite3
import time
from collections.abc import Sequence
from pathlib import Path

from _machine import facts, use_cores
from _network import descendants, drained_s, network, processor_s, trust_drafts
from validators import validators

import quorate
from quorate.adapters.consensus.cometbft.process import VERSIONS, find_engine
from quorate.errors import MissingEngine
from quorate.ledger.blocks import Block
from quorate.model.codec import decode
from quorate.node.deployment.processes import recorded

WARM_UP_JOBS = 30


def transactions(keeper: Path) -> int:
    """How many the ledger in this folder has recorded."""
    with contextlib.closing(sqlite3.connect(f"file:{keeper / 'store.db'}?mode=ro", uri=True)) as store:
        rows = store.execute("SELECT value FROM rows WHERE kind = 'block'").fetchall()
    return sum(len(decode(row, Block).transactions) for (row,) in rows)


def compared(homes: Sequence[Path], keeper: Path, jobs: int) -> dict[str, float]:
    """The first of `homes` has the user. Processor time says more than the wall clock if the machine is busy."""
    started = [process.pid for home in homes for process in recorded(home)]

    def used_s() -> float:
        return sum(processor_s(pid) for top in started for pid in (top, *descendants(top)))

    with quorate.connect(homes[0]) as client:
        drained_s(client, trust_drafts(WARM_UP_JOBS))
        first, cpu_s = transactions(keeper), [used_s()]
        escrows_s = drained_s(client, trust_drafts(jobs))
        cpu_s.append(used_s())
        (provider,), drafts = client.providers().providers, trust_drafts(jobs)
        amount_micro = client.account().balance_micro
        second, began = transactions(keeper), time.perf_counter()
        opened = client.channels.open(provider.name, amount_micro)
        drained_s(client, drafts)
        if client.channels.close(opened.channel).stage != "ended":
            raise SystemExit("the channel has not ended")
        channels_s = time.perf_counter() - began
        cpu_s.append(used_s())
    return {
        "jobs_per_s": round(jobs / channels_s, 1),
        "escrow_jobs_per_s": round(jobs / escrows_s, 1),
        "to_escrows": round(escrows_s / channels_s, 2),
        "escrow_cpu_to_channel": round((cpu_s[1] - cpu_s[0]) / (cpu_s[2] - cpu_s[1]), 2),
        "transactions": transactions(keeper) - second,
        "escrow_transactions": second - first,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=1_000)
    jobs, cores, peers = parser.parse_args().jobs, use_cores(2), {}
    with network(1) as net:
        machine = facts(net.home) | {"pinned_to": list(cores)}
        figures = compared([net.home], net.home / "sequencer", jobs) | {
            "to_escrows_goal_min": 1.3,
            "transactions_goal_max": 2,
        }
    with contextlib.suppress(MissingEngine):
        find_engine()
        with validators(providers=1) as sites:
            found = compared([sites / name for name in "abcdp"], sites / "b" / "node", jobs) | {
                "to_escrows_goal_min": 3
            }
        figures |= {f"cometbft_{name}": figure for name, figure in found.items()}
        peers = {"cometbft": VERSIONS["ed25519"]}
    print(json.dumps({"figures": figures, "machine": machine, "peers": peers}))


if __name__ == "__main__":
    main()

"""Public no-op jobs for one provider on two cores: through a channel, and each through its own escrow.

Both ways count until the last job is paid. The channel's time includes its opening and its closing.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import sqlite3
import time
from pathlib import Path

from _machine import facts, use_cores
from _network import drained_s, network, trust_drafts
from validators import validators

import quorate
from quorate.adapters.consensus.cometbft.process import VERSIONS, find_engine
from quorate.errors import MissingEngine
from quorate.ledger.blocks import Block
from quorate.model.codec import decode

WARM_UP_JOBS = 30


def transactions(keeper: Path) -> int:
    """How many the ledger in this folder has recorded."""
    with contextlib.closing(sqlite3.connect(f"file:{keeper / 'store.db'}?mode=ro", uri=True)) as store:
        rows = store.execute("SELECT value FROM rows WHERE kind = 'block'").fetchall()
    return sum(len(decode(row, Block).transactions) for (row,) in rows)


def compared(home: Path, keeper: Path, jobs: int) -> dict[str, float]:
    with quorate.connect(home) as client:
        drained_s(client, trust_drafts(WARM_UP_JOBS))
        first, escrows_s = transactions(keeper), drained_s(client, trust_drafts(jobs))
        (provider,), drafts = client.providers().providers, trust_drafts(jobs)
        amount_micro = client.account().balance_micro
        second, began = transactions(keeper), time.perf_counter()
        opened = client.channels.open(provider.name, amount_micro)
        drained_s(client, drafts)
        if client.channels.close(opened.channel).stage != "ended":
            raise SystemExit("the channel has not ended")
        channels_s = time.perf_counter() - began
    return {
        "jobs_per_s": round(jobs / channels_s, 1),
        "escrow_jobs_per_s": round(jobs / escrows_s, 1),
        "to_escrows": round(escrows_s / channels_s, 2),
        "transactions": transactions(keeper) - second,
        "escrow_transactions": second - first,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=1_000)
    jobs, cores, peers = parser.parse_args().jobs, use_cores(2), {}
    with network(1) as net:
        machine = facts(net.home) | {"pinned_to": list(cores)}
        figures = compared(net.home, net.home / "sequencer", jobs) | {
            "to_escrows_goal_min": 1.3,
            "transactions_goal_max": 2,
        }
    with contextlib.suppress(MissingEngine):
        find_engine()
        with validators(providers=1) as sites:
            found = compared(sites / "a", sites / "b" / "node", jobs) | {"to_escrows_goal_min": 3}
        figures |= {f"cometbft_{name}": figure for name, figure in found.items()}
        peers = {"cometbft": VERSIONS["ed25519"]}
    print(json.dumps({"figures": figures, "machine": machine, "peers": peers}))


if __name__ == "__main__":
    main()

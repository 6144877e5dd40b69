"""Four validators under CometBFT, a requester's node and three providers on two cores, beside a sequencer.

Transactions are transfers, 32 under one hybrid signature as a busy node sends them. They are signed before the clock
starts, given to the engines, and counted until the ledger shows their sum. A node gets all answers.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from _machine import facts, use_cores
from _network import ROOT, descendants, drained_s, network, processor_s, quorum_drafts

import quorate
from quorate.adapters.consensus.cometbft.files import EngineFiles
from quorate.adapters.consensus.cometbft.process import VERSIONS
from quorate.adapters.consensus.cometbft.rpc import give_entry
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.files.keys import read_secret
from quorate.ledger.consensus_entries import entry_of
from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.envelopes import Directory, EnvelopeCodec
from quorate.model.transaction import TransferCredits
from quorate.node.admission.invitation import Invitation
from quorate.node.config import load_genesis
from quorate.node.deployment import control, join, new_network
from quorate.node.deployment.processes import recorded

USERS, ENTRIES, TOGETHER = 6, 30, 32
BATCH_JOBS, SINGLE_JOBS = 300, 9
IDLE_S = 10


def seconds_until(condition: Callable[[], object]) -> float:
    began = time.perf_counter()
    while not condition():
        time.sleep(0.1)
        if time.perf_counter() > began + 120:
            raise SystemExit("the validators make no progress")
    return time.perf_counter() - began


@contextlib.contextmanager
def validators(providers: int = 3) -> Iterator[Path]:
    roles = dict.fromkeys("bcd", "validator") | dict.fromkeys("pqr"[:providers], "provider")
    with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="v") as folder, contextlib.ExitStack() as ending:
        sites = Path(folder)
        for name in ("a", *roles):
            ending.callback(control.down, sites / name)
        rules = new_network.Founding(users=USERS, validators=True)
        new_network.found(sites / "a", f"127.0.0.9:{20_000 + os.getpid() % 9_000}", founding=rules)
        control.start(sites / "a")
        with quorate.connect(sites / "a") as client:
            for name, role in roles.items():
                join.join(sites / name, Invitation.parse(client.invite(role=role).line), join.Wishes(role))
                control.start(sites / name)
            seconds_until(lambda: client.ledger_state().faults_tolerated and client.node_state().offers == providers)
        yield sites


def jobs(home: Path) -> tuple[float, float]:
    """Jobs a second in a batch, and the seconds of one alone. Both count until the settlement."""
    with quorate.connect(home) as client:
        drained_s(client, quorum_drafts(30))
        alone_s = statistics.median(drained_s(client, [draft]) for draft in quorum_drafts(SINGLE_JOBS))
        return BATCH_JOBS / drained_s(client, quorum_drafts(BATCH_JOBS)), alone_s


def transfers(home: Path) -> Iterator[bytes]:
    genesis, until_ms = load_genesis(home), time.time_ns() // 1_000_000 + 600_000
    digest, node = value_digest(genesis), genesis.joining.authority
    for key in home.glob("client*/identity.key"):
        stamps = BatchSignatures(lambda key: None)
        envelope_codec = EnvelopeCodec(Identity.from_bytes(read_secret(key)), digest, Directory([]), stamps, os.urandom)
        for _ in range(ENTRIES):
            signed = envelope_codec.sign(
                [TransferCredits(digest, node, 1, until_ms, os.urandom(32)) for _ in range(TOGETHER)]
            )
            yield entry_of(node, signed, stamps.of(signed))


def transactions_per_s(sites: Path) -> float:
    entries, engines = list(transfers(sites / "a")), [EngineFiles(sites / name / "node").rpc for name in "bcd"]

    async def send() -> None:
        for number, entry in enumerate(entries):
            await give_entry(engines[number % 3], entry)

    with quorate.connect(sites / "a") as client:
        total = client.account("node").balance_micro + len(entries) * TOGETHER
        began = time.perf_counter()
        asyncio.run(send())
        seconds_until(lambda: client.account("node").balance_micro == total)
        return len(entries) * TOGETHER / (time.perf_counter() - began)


def last_vote(home: Path) -> int:
    return int(json.loads(EngineFiles(home / "node").signed.read_text())["height"])


def recovery_s(sites: Path) -> float:
    """From SIGKILL until it votes on the newest block, while jobs run. Its supervisor starts it again."""
    with quorate.connect(sites / "a") as client:
        os.kill(recorded(sites / "c")[0].pid, signal.SIGKILL)
        killed = last_vote(sites / "c")

        def is_back() -> bool:
            drained_s(client, quorum_drafts(1))
            return last_vote(sites / "c") >= max(killed + 2, last_vote(sites / "b") - 1)

        return seconds_until(is_back)


def idle(home: Path) -> dict[str, float]:
    pids = [recorded(home)[0].pid, *descendants(recorded(home)[0].pid)]
    before = sum(map(processor_s, pids))
    time.sleep(IDLE_S)
    return {
        "idle_validator_percent_of_a_core": round(100 * (sum(map(processor_s, pids)) - before) / IDLE_S, 1),
        "validator_with_engine_mib": sum(map(control.memory_kib, pids)) >> 10,
    }


def main() -> None:
    cores = use_cores(2)
    with network(3) as net:
        machine = facts(net.home) | {"pinned_to": list(cores)}
        sequencer_rate, sequencer_s = jobs(net.home)
    with validators() as sites:
        rate, alone_s = jobs(sites / "a")
        figures = {
            "jobs_per_s": round(rate, 1),
            "sequencer_jobs_per_s": round(sequencer_rate, 1),
            "jobs_to_sequencer": round(rate / sequencer_rate, 2),
            "jobs_to_sequencer_goal_min": 0.4,
            "alone_s": round(alone_s, 3),
            "alone_goal_max_s": 1,
            "sequencer_alone_s": round(sequencer_s, 3),
            **idle(sites / "b"),
            "transactions_per_s": round(transactions_per_s(sites)),
            "transactions_goal_min": 1_000,
            "recovery_s": round(recovery_s(sites), 1),
            "recovery_goal_max_s": 15,
        }
    print(json.dumps({"figures": figures, "machine": machine, "peers": {"cometbft": VERSIONS["ed25519"]}}))


if __name__ == "__main__":
    main()

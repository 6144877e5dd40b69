"""Runs a witness with the system clock and, for each log, a directory next to the witness's keys."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from quorate.adapters.clock import SystemClock
from quorate.adapters.disk_folder import DiskFolder
from quorate.adapters.storage.sqlite import SqliteStore
from quorate.client.client import Client
from quorate.client.transport.api_client import ApiClient
from quorate.files.private import make_private_folder
from quorate.products.clauses.audit.ownership import log_id
from quorate.products.clauses.witness.agent_client import AgentClient
from quorate.products.clauses.witness.log_follower import Deed, Witness, WitnessContext
from quorate.products.clauses.witness.policy import WitnessPolicy


def witness_folder(client: Client, log_key: str) -> Path:
    return client.proposer.keyring.folder / "witness" / log_id(log_key).hex()[:16]


async def run_witness(
    client: Client,
    office: ApiClient,
    policy: WitnessPolicy,
    report: Callable[[Deed], None],
    peers: Callable[[], dict[str, bytes]],
    since_ms: int | None,
) -> None:
    """Run until cancelled, following the agent's node at `office`. Raise LogForked if the log forks."""
    make_private_folder(folder := witness_folder(client, policy.log_key))
    store = SqliteStore(folder / "store.db")  # its lock keeps other processes out of this directory
    try:
        tools = WitnessContext(
            client, AgentClient(office), store, DiskFolder(folder), SystemClock(), report, peers, since_ms
        )
        await Witness(policy, tools).run()
    finally:
        await store.close()

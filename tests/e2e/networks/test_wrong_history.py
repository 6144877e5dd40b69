"""What the operator sees if the blocks of the sequencer do not lead to its snapshot."""

from __future__ import annotations

import asyncio

import pytest
from tests.support.commands import quorate
from tests.support.networks.network import Network, running, until

from quorate.adapters.storage.sqlite import SqliteStore
from quorate.crypto.digests import blob_digest
from quorate.crypto.signing import Identity
from quorate.ledger.state import credit_account
from quorate.ledger.storage.snapshot import pack_snapshot, sign_head
from quorate.node.roles.ledger.block_store import LedgerRecords


async def plant_wrong_snapshot(network: Network) -> None:
    folder, state = network.home / "sequencer", credit_account(network.book().state, network.ids["client"], 1)
    records = LedgerRecords(SqliteStore(folder / "store.db"), network.genesis)
    content, key = pack_snapshot(state, [b""]), Identity.from_bytes((folder / "identity.key").read_bytes())
    await records.add(state.height, sign_head(state, content, blob_digest(records.block(state.height)), key), content)
    await records.mark(failed=True)  # the check then runs at the start, and not ten seconds later
    await records.store.close()


@pytest.mark.slow
def test_status_and_doctor_say_why_the_sequencer_ends() -> None:
    with running(nodes=1) as network:
        network.kill("sequencer")
        asyncio.run(plant_wrong_snapshot(network))
        started = quorate(network.home, "localnet", "up")
        # The sequencer may be connected for a moment before it ends.
        assert started.returncode == 0 or "do not lead to the snapshot" in started.stderr
        until(lambda: network.process("sequencer").ends > 1, 20)
        for command in (("localnet", "status"), ("doctor",)):
            shown = " ".join(quorate(network.home, *command).stdout.split())
            assert "ledger history: the blocks 1 to 1 do not lead to the snapshot" in shown
            assert "restore the sequencer's store.db from a copy" in shown

"""The sequencer starts from a snapshot, checks its older blocks, and removes them (docs/adr/ledger.md).

The world applies every saved block to a ledger of its own that removes nothing. So each story also shows that snapshots
and removed rows change no answer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from copy import deepcopy
from dataclasses import replace

import pytest
from tests.products.contracts.world.test_contract_calls import KEEPER, deposit
from tests.support.long_mode import seeds
from tests.world.simulation.computers import Computer
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Habits, World, play

from quorate.crypto.digests import blob_digest
from quorate.crypto.signing import Identity
from quorate.errors import WorldError
from quorate.ledger.blocks import Block
from quorate.ledger.state import credit_account
from quorate.ledger.storage import snapshot
from quorate.ledger.storage.archive import ROW_KINDS
from quorate.ledger.storage.snapshot import pack_snapshot, sign_head
from quorate.messaging.envelopes import Outgoing
from quorate.model.serialization.codec import decode
from quorate.model.transaction import OpenEscrow
from quorate.model.units import DAY_MS
from quorate.node.handlers.health import confirm_clock
from quorate.node.retention import expiry_index
from quorate.node.roles.ledger.block_store import BLOCK, HEAD, MARKS, PART, height_key
from quorate.node.roles.ledger.history_settings import HistorySettings
from quorate.node.roles.sequencer import Sequencer
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


OFTEN = HistorySettings(snapshot_work=6, keep_ms=3 * DAY_MS, look_ms=500)
FORGETFUL = HistorySettings(snapshot_work=6, period_ms=1_000, keep_ms=1_000, check_after_ms=0, look_ms=100)
Rows = dict[str, dict[bytes, bytes]]


@pytest.fixture
def believed_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    """A story can let days pass by setting the wall clock."""
    monkeypatch.setattr(expiry_index, "CATCH_UP", 1 << 40)


def stored(ledger: Computer) -> Rows:
    """The rows on the disk, to look at or to damage."""
    ledger.disk.store._sorted.clear()
    return ledger.disk.store._kinds


def history_rows(ledger: Computer) -> int:
    return sum(len(stored(ledger)[kind]) for kind in (BLOCK, *ROW_KINDS))


async def after_jobs(world: World, jobs: int = 4) -> Computer:
    for _ in range(jobs):
        await world.customers[0].wait_settled(await world.submit(world.draft(b"abc", "trust")))
    await asyncio.sleep(0.1)
    return world.computers["sequencer"]


async def restart(ledger: Computer) -> None:
    await ledger.kill()
    await ledger.start()


async def refuses_to_start(ledger: Computer, why: str) -> None:
    await ledger.kill()
    with pytest.raises(WorldError, match=f"ledger history: .*{why}.*restore"):
        await ledger._start()


@pytest.mark.parametrize("seed", seeds(3))
def test_jobs_go_on_while_the_sequencer_is_killed_between_snapshots_and_removals(seed: int) -> None:
    async def story(world: World) -> None:
        ledger, dice = world.computers["sequencer"], world.town.dice("kills")
        work = asyncio.ensure_future(world.work(12, Habits(cancel_per_mille=200)))
        for _ in range(15):
            await asyncio.sleep(dice.uniform(0.1, 0.7))
            assert not ledger.faults()
            await restart(ledger)
            assert ledger.role.state.height >= world.money.state.height, "no saved block is lost"
        await work
        await world.finish()
        await asyncio.sleep(5)
        assert (len(stored(ledger)[BLOCK]), len(stored(ledger)[HEAD]), len(stored(ledger)[PART])) == (0, 1, 1)

    play(story, seed=seed, weather=Weather(save_ms_max=60), providers=4, pace=FORGETFUL, draw_blocks=seed % 2)


def test_a_start_replays_few_blocks_and_the_check_goes_on_where_it_was() -> None:
    async def story(world: World) -> None:
        ledger = await after_jobs(world, 12)
        await restart(ledger)
        assert ledger.role.snapshots.work < 2 * OFTEN.snapshot_work < ledger.role.state.height
        assert ledger.role.records.marks.checked == 0
        await asyncio.sleep(1)
        await restart(ledger)
        assert [*ledger.role.records.heights()] == [ledger.role.records.marks.checked]

    play(story, providers=1, pace=OFTEN)


@pytest.mark.usefixtures("believed_clock")
def test_a_quiet_ledger_empties_its_disk_and_pays_nobody_twice_if_its_clock_goes_back() -> None:
    async def story(world: World) -> None:
        ledger, node = await after_jobs(world), world.nodes[0].node
        posted = (one.transaction for row in stored(ledger)[BLOCK].values() for one in decode(row, Block).transactions)
        orders = [decode(signed.body, OpenEscrow) for signed in posted if signed.noun == "open_escrow"]
        ledger.clock.ahead_ms, dice = 30 * DAY_MS, world.town.dice("kills")
        for _ in range(60):
            await restart(ledger)
            await asyncio.sleep(0.05 + dice.uniform(0, 0.02))
            assert not ledger.faults()
        assert history_rows(ledger) == 0
        ledger.clock.ahead_ms = 0
        await restart(ledger)
        node.put(lambda turn: turn.now.extend(Outgoing(ledger.node_id, order) for order in orders))
        await asyncio.sleep(1)
        (row,) = stored(ledger)[BLOCK].values()
        assert [one.status for one in decode(row, Block).transactions] == ["job_expired"] * 4

    play(story, providers=1, pace=OFTEN._replace(look_ms=50))


@pytest.mark.parametrize(("keep_days", "kept_days"), [(0, 28), (1, 28), (40, 40)])
@pytest.mark.usefixtures("believed_clock")
def test_everything_stays_as_long_as_the_operator_says(keep_days: int, kept_days: int) -> None:
    async def story(world: World) -> None:
        ledger = await after_jobs(world, 1)
        for days, rows in ((kept_days, history_rows(ledger)), (kept_days + 3, 0)):
            ledger.clock.ahead_ms = days * DAY_MS
            await asyncio.sleep(2)
            assert history_rows(ledger) == rows

    play(story, providers=1, pace=HistorySettings(snapshot_work=6, look_ms=500).keeping(keep_days))


@pytest.mark.usefixtures("believed_clock")
def test_the_mark_of_a_job_stays_until_the_job_expires() -> None:
    async def story(world: World) -> None:
        draft = replace(world.draft(b"abc", "trust"), expires_in_ms=20 * DAY_MS)
        await world.customers[0].wait_settled(await world.submit(draft))
        ledger = world.computers["sequencer"]
        ledger.clock.ahead_ms = 19 * DAY_MS
        await asyncio.sleep(2)
        assert history_rows(ledger) == len(stored(ledger)["past_job"]) == 1

    play(story, providers=1, pace=OFTEN)


def test_contracts_and_receipts_outlive_their_blocks() -> None:
    async def story(world: World) -> None:
        ledger, client = await after_jobs(world, 1), world.customers[0]
        contract = await client.deploy(KEEPER)
        await deposit(world, contract)
        await asyncio.sleep(4)
        assert not stored(ledger)[BLOCK]
        await restart(ledger)
        await deposit(world, contract)
        assert ledger.role.state.contracts[bytes.fromhex(contract)].balance_micro == 200
        assert check(await client.receipt(*world.submitted), network=world.town.network).outcome == "valid"

    play(story, providers=4, pace=FORGETFUL)


@pytest.mark.parametrize("damage", ["content", "signer", "height", "history"])
def test_a_bad_snapshot_is_refused_and_an_older_one_serves(damage: str, caplog: pytest.LogCaptureFixture) -> None:
    async def story(world: World) -> None:
        ledger = await after_jobs(world)
        rows, height = stored(ledger), max(ledger.role.records.heights())
        signer = world.nodes[0].identity if damage == "signer" else ledger.identity
        head = rows[HEAD][height_key(height)]
        await add_richer(ledger.role, height, signer, b"another block" if damage == "history" else b"")
        if damage in ("content", "height"):
            rows[HEAD][height_key(height)] = head if damage == "content" else rows[HEAD][min(rows[HEAD])]
        await restart(ledger)
        assert dict(ledger.role.state.accounts.items()) == dict(world.money.state.accounts.items())
        assert f"the snapshot after block {height} was rejected" in caplog.text
        await after_jobs(world, 1)
        await asyncio.sleep(1)

    play(story, providers=1, pace=OFTEN)


async def add_richer(role: Sequencer, height: int, signer: Identity, block: bytes = b"") -> None:
    """Replaces a snapshot by one in which an account has one micro-credit more."""
    state, journal = role.records.ledger_at(height)
    content = pack_snapshot(credit_account(state, min(dict(state.accounts.items())), 1), journal.edge())
    head = sign_head(state, content, blob_digest(block or role.records.block(height)), signer)
    await role.records.add(height, head, content)


@pytest.mark.parametrize(
    ("kind", "why"),
    [
        (BLOCK, "block 1 is missing"),
        ("past_job", "past_job: an archived row in the ledger's store is missing"),
        (HEAD, "do not lead to the snapshot"),
    ],
)
def test_a_wrong_history_stops_the_sequencer_until_its_store_is_mended(kind: str, why: str) -> None:
    async def story(world: World) -> None:
        ledger = await after_jobs(world)
        rows, copy = stored(ledger), deepcopy(stored(ledger))
        if kind == HEAD:
            await add_richer(ledger.role, max(ledger.role.records.heights()), ledger.identity)
        else:
            del rows[kind][next(iter(rows[kind]))]
        await restart(ledger)
        assert why in str(await asyncio.wait_for(ledger.node.failed(), 2))
        await refuses_to_start(ledger, why)
        stored(ledger).update(copy)
        await ledger.start()
        await after_jobs(world, 1)
        assert not ledger.role.records.marks.failed

    play(story, providers=1, pace=OFTEN)


@pytest.mark.parametrize(
    ("damage", "why"),
    [
        (lambda rows: rows[HEAD].clear(), "no valid snapshot is left"),
        (lambda rows: (rows[PART].clear(), rows[MARKS[0]].clear()), "the blocks end at 0"),
        (lambda rows: rows[MARKS[0]].update({MARKS[1]: bytes(40)}), "is damaged"),
    ],
)
def test_a_ledger_without_its_old_blocks_never_begins_anew(damage: Callable[[Rows], object], why: str) -> None:
    async def story(world: World) -> None:
        ledger = await after_jobs(world, 1)
        await asyncio.sleep(4)
        copy = deepcopy(stored(ledger))
        damage(stored(ledger))
        await refuses_to_start(ledger, why)
        stored(ledger).update(copy)

    play(story, providers=1, pace=FORGETFUL)


@pytest.mark.usefixtures("believed_clock")
def test_nodes_that_were_away_for_a_month_come_to_an_end() -> None:
    async def story(world: World) -> None:
        await world.submit(world.draft(b"abc"))
        while not world.statements.counts["commit"]:
            await asyncio.sleep(0.001)
        ledger = world.computers["sequencer"]
        for computer in world.computers.values():
            await computer.kill()
        for days in (1, 30):
            for computer in world.computers.values():
                computer.clock.ahead_ms = days * DAY_MS
            await restart(ledger)
            await asyncio.sleep(0.1)
            await confirm_clock(ledger.node)
            await asyncio.sleep(2)
        assert (len(world.money.settlements), history_rows(ledger)) == (1, 0)

    (job,) = play(story, providers=3, pace=OFTEN).jobs.states.values()
    assert "no longer has the details" in job.notes[-1].text


@pytest.mark.usefixtures("believed_clock")
def test_blocks_stay_if_their_snapshot_was_damaged_after_its_check() -> None:
    async def story(world: World) -> None:
        ledger = await after_jobs(world, 1)
        ledger.clock.ahead_ms = DAY_MS
        await asyncio.sleep(2)
        assert ledger.role.records.marks.checked == world.money.state.height
        stored(ledger)[PART].clear()
        ledger.clock.ahead_ms = 30 * DAY_MS
        await asyncio.sleep(2)
        assert len(stored(ledger)[BLOCK]) == world.money.state.height

    play(story, providers=1, pace=OFTEN)


def test_a_clock_that_is_wrong_for_a_moment_removes_nothing() -> None:
    async def story(world: World) -> None:
        ledger = await after_jobs(world, 1)
        rows, ledger.clock.ahead_ms = history_rows(ledger), 400 * DAY_MS
        await asyncio.sleep(15)
        await restart(ledger)
        await asyncio.sleep(15)
        ledger.clock.ahead_ms = 0
        assert history_rows(ledger) == rows
        await ledger.kill()  # its peers compare the clocks when it comes back
        await asyncio.sleep(5)
        await ledger.start()
        await asyncio.sleep(5)
        assert await world.result(await world.submit(world.draft(b"abc", "trust"))) == b"cba"

    play(story, providers=1, pace=HistorySettings())


def test_blocks_stay_if_the_snapshot_after_them_cannot_be_opened(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(snapshot._FIELDS, "events", str)  # it is written, signed and checked, but does not decode

    async def story(world: World) -> None:
        ledger = await after_jobs(world, 1)
        await asyncio.sleep(4)
        assert len(stored(ledger)[BLOCK]) == ledger.role.records.marks.checked > 0
        await restart(ledger)
        await after_jobs(world, 1)

    play(story, providers=1, pace=FORGETFUL)

"""Until its upgrade, a network refuses new work, and allows what a stored job or the upgrade itself needs."""

from __future__ import annotations

import asyncio
from functools import partial
from unittest.mock import patch

import pytest
from tests.products.contracts.world.test_contract_calls import KEEPER
from tests.world.ledger.test_bonds import bought
from tests.world.ledger.test_bonds import draft as bonded_draft
from tests.world.ledger.test_upgrades import releases
from tests.world.market.batches import run_blocking
from tests.world.products.offices import Office, step
from tests.world.simulation.earlier_release import earlier_release
from tests.world.simulation.genesis import FOUNDER
from tests.world.simulation.world import World, play

from quorate.api.handlers import REQUESTER
from quorate.client.blocking import Quorate
from quorate.client.draft import Draft
from quorate.client.functions import part_window
from quorate.client.functions.map_progress import MapProgress
from quorate.client.functions.part_window import Part, PartWindow, StartedPart
from quorate.client.results.result import Result
from quorate.crypto.digests import blob_digest
from quorate.errors import NotServing
from quorate.model.protocols import NEWEST
from quorate.model.responses.admission_views import RemovalOrder
from quorate.model.responses.governance_views import AppointmentOrder, TreasuryOrder
from quorate.model.responses.upgrade_views import UpgradeOrder
from quorate.node.governance_handler import Governance

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("protocol", [9, NEWEST - 1])
def test_new_work_is_refused_until_the_upgrade_and_a_retry_gets_its_job(protocol: int) -> None:
    async def story(world: World) -> None:
        client, governance = world.customers[0], world.computers[FOUNDER].node.part(Governance)
        handler = world.nodes[0].handlers[REQUESTER]
        stored, new = world.draft(b"abc", private=True), world.draft(b"new", private=True)
        large = world.draft(bytes(300_000))
        with earlier_release(), patch.object(handler, "submit", wraps=handler.submit) as submit:
            job = await client.submit(stored, "stored")
        assert await client.submit(stored, "stored") == job
        assert (await handler.submit(*submit.call_args.args)).jobs == (bytes.fromhex(job),), "an SDK repeats the bytes"
        assert await world.result(job) == b"cba"
        attempts = (
            partial(client.quote, new),
            partial(client.submit, new, "new"),
            partial(client.submit, large),
            partial(client.deploy, KEEPER),
            partial(governance.pay, TreasuryOrder("p00", 1_000)),
        )
        blobs = world.nodes[0].node.ports.blobs
        for attempt in attempts:
            with pytest.raises(NotServing, match=f"protocol {protocol} to {NEWEST}; fix: run quorate network upgrade"):
                await attempt()
        assert [view.job for view in await client.list()] == [job]
        assert not await blobs.has(blob_digest(large.input))
        assert client.proposer.keyring.job_under("new") is None
        await releases(world).upgrade(UpgradeOrder())
        await asyncio.sleep(5)
        for attempt in attempts:
            await attempt()
        assert await blobs.has(blob_digest(large.input))

    play(story, protocol=protocol, providers=4)


def test_a_stored_job_can_be_disputed_before_the_upgrade() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        with earlier_release():
            job = await bought(world, bonded_draft(0, public=True))
        assert await world.result(await client.dispute(job)) == b"cba"

    play(story, protocol=NEWEST - 1, providers=4, members={"wrong_byte": 1})


def test_a_member_can_be_removed_before_the_upgrade() -> None:
    async def story(world: World) -> None:
        governance = world.computers[FOUNDER].node.part(Governance)
        await governance.appoint(AppointmentOrder((FOUNDER, "p00"), 1))
        await world.computers["p02"].kill()
        await governance.remove(RemovalOrder("p02"))
        assert (await releases(world).upgrade(UpgradeOrder())).skipped == ()

    play(story, protocol=NEWEST - 1, providers=3)


def test_a_reservation_is_refused_before_it_locks_money_in_a_channel() -> None:
    async def story(world: World) -> None:
        client, until_ms = world.customers[0], world.nodes[0].node.ports.clock.now_ms() + 600_000
        with pytest.raises(NotServing, match="quorate network upgrade"):
            await client.reservations.add(until_ms)
        assert await client.channels.list() == ()
        await releases(world).upgrade(UpgradeOrder())
        await asyncio.sleep(5)
        assert (await client.reservations.add(until_ms)).stage == "kept"

    play(story, protocol=NEWEST - 1, providers=1)


def test_a_node_that_refuses_a_booking_keeps_running() -> None:
    async def story(world: World) -> None:
        requester = world.nodes[0]
        refusal = NotServing("this node is draining", field="node")
        with patch.object(requester.node, "require_room", side_effect=refusal), pytest.raises(NotServing):
            await requester.role.reservations.book(bytes(32), bytes(32))
        assert await world.result(await world.customers[0].submit(world.draft(b"abc", "trust"))) == b"cba"

    play(story, providers=1)


class AttachedMap(PartWindow):
    """Two parts without a pacer, as in an attached map or in `run --each`."""

    def __init__(self, draft: Draft) -> None:
        super().__init__([Part([0]), Part([1])], MapProgress("squares", 2, has_parts=True))
        self._draft = draft

    def _start(self, compute: Quorate) -> StartedPart:
        return StartedPart(self._waiting[0], self._draft, compute.submit(self._draft))

    def _read(self, compute: Quorate, started: StartedPart, result: Result) -> bytes:
        return result.decrypt()

    def _accept(self, compute: Quorate, started: StartedPart, runs: bytes) -> list[Part]:
        self.ended_calls += 1
        return []

    def step(self, compute: Quorate) -> None:
        self._start_some(compute)
        while self.running and not self._look(compute):
            pass


def test_an_attached_map_waits_and_says_why_once(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(part_window, "UPGRADE_POLL_S", 0)

    async def story(world: World) -> None:
        client, parts = world.customers[0], AttachedMap(world.draft(b"abc"))
        for _ in range(3):
            await run_blocking(client, parts.step)
        assert (parts.jobs, parts.lost, parts.is_over) == ([], {}, False)
        assert capsys.readouterr().err.count("quorate network upgrade") == 1
        await releases(world).upgrade(UpgradeOrder())
        for _ in range(2):
            await run_blocking(client, parts.step)
        assert (parts.is_over, parts.ended_calls, len(world.jobs.states)) == (True, 2, 2)

    play(story, protocol=NEWEST - 1, providers=3)


def test_the_step_of_a_clause_is_held_and_says_why() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(step("mirror"))
        case = (await office.report("ev-1")).case
        await asyncio.sleep(120)
        assert "quorate network upgrade" in str(await office.case(case))
        assert not world.jobs.states
        await releases(world).upgrade(UpgradeOrder())
        assert ((await office.wait(case)).state, len(world.jobs.states)) == ("done", 1)

    play(story, protocol=NEWEST - 1, providers=4)

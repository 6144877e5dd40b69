"""A run without a result costs what a finished one of its length does, whatever its requester's node hides."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace
from tests.world.ledger.test_channels import close_and_compare, opened, payee
from tests.world.ledger.test_upgrades import releases
from tests.world.simulation.earlier_release import earlier_release
from tests.world.simulation.guests import PROGRAM, Guests
from tests.world.simulation.world import World, play

from quorate import Job, ResourceLimits
from quorate.execute.engine import Glimpse
from quorate.jobs.member import lease
from quorate.jobs.member.forced_rounds import FORCE_AFTER_MS
from quorate.ledger.escrows.use_reports import CUT_NOTE
from quorate.model.assignment import CancelOrder
from quorate.model.claim import RoundClose
from quorate.model.effects import Bill, Effect, Post, Send
from quorate.model.responses.upgrade_views import UpgradeOrder
from quorate.model.settlement import Settlement
from quorate.model.transaction import Cancel, CloseForced, Settle
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


RUN_S = 6


@pytest.fixture(autouse=True)
def billed_by_time(monkeypatch: pytest.MonkeyPatch) -> None:
    said = Guests.said
    monkeypatch.setattr(Guests, "said", lambda self, given: replace(said(self, given), counts_fuel=False))


async def run(world: World, end: str, places: int = 3) -> str:
    """A job that is `finished`, `cancelled` or `timed out` after RUN_S."""
    limits = ResourceLimits(fuel=10**11, run_ms=1000 * (RUN_S if end == "timed out" else 3 * RUN_S))
    given = b"long %d aloud" % (RUN_S if end == "finished" else 600)
    draft = Job.builder().wasm(PROGRAM).public_input(given).limits(limits).budget(10**8)
    draft.timeouts(match_ms=5_000, transfer_ms=5_000, run_ms=limits.run_ms, verify_ms=5_000)
    draft = draft.proof("quorum").replication(places) if places > 1 else draft.proof("trust")
    job = await world.submit(draft.build())
    await asyncio.sleep(RUN_S)
    if end == "cancelled":
        assert (await world.customers[0].live(job)).log
        await world.customers[0].cancel(job)
    return job


async def settled(world: World, end: str) -> Settlement:
    await run(world, end)
    while world.money.open:
        await asyncio.sleep(1)
    return [*world.money.settlements.values()][-1]


def change_node(world: World, change: Callable[[Effect], Effect | None]) -> None:
    jobs = world.nodes[0].role.jobs
    carry_out = jobs._carry_out
    jobs._carry_out = lambda key, effects, turn: carry_out(key, tuple(filter(None, map(change, effects))), turn)


def tells_only_the_ledger(effect: Effect) -> Effect | None:
    if isinstance(effect, Send) and isinstance(effect.value, CancelOrder):
        return Post(Cancel(effect.value.network, effect.value.agreement, evidence=()))
    return effect


def tells_only_members(effect: Effect) -> Effect | None:
    return (
        None if isinstance(effect, Post) and isinstance(effect.transaction, Cancel | Settle | CloseForced) else effect
    )


def goes_silent(effect: Effect) -> Effect | None:
    is_order = isinstance(effect, Send) and isinstance(effect.value, CancelOrder | RoundClose)
    return None if is_order else tells_only_members(effect)


@pytest.mark.parametrize(
    ("end", "change"),
    [
        ("cancelled", None),
        ("timed out", None),
        ("cancelled", tells_only_the_ledger),
        ("cancelled", tells_only_members),
        ("timed out", goes_silent),
    ],
)
@earlier_release()
def test_reading_the_log_is_nearly_free_until_the_upgrade(end: str, change: Callable | None) -> None:
    async def story(world: World) -> None:
        price = (await settled(world, "finished")).paid_micro
        if change:
            change_node(world, change)
        assert (await settled(world, end)).paid_micro < price / 100
        await releases(world).upgrade(UpgradeOrder())
        await asyncio.sleep(2)
        assert (await settled(world, end)).paid_micro == pytest.approx(price, rel=0.25)

    play(story, protocol=9, providers=3, nodes=1)


def test_a_member_that_claims_more_gets_what_the_others_do_and_the_user_hears_the_cost() -> None:
    async def story(world: World) -> None:
        client, price = world.customers[0], (await settled(world, "finished")).paid_micro
        world.computers["p01"].role.engine.glimpse = lambda task: Glimpse(1, fuel=10**15)
        job = await run(world, "cancelled")
        told = (await client.status(job)).due_micro
        paid = (await client.wait_settled(job)).paid_micro
        assert (told, paid) == (pytest.approx(paid, rel=0.05), pytest.approx(price, rel=0.05))
        assert [*world.money.settlements.values()][-1].note == CUT_NOTE
        assert any(CUT_NOTE in line.text for line in (await client.explain(job)).notes)
        assert check(await client.receipt(job), network=world.town.network).outcome == "valid"

    play(story, providers=3, nodes=1)


@pytest.mark.parametrize("left_s", [RUN_S, -20])
def test_a_late_assignment_is_paid_or_refused(left_s: int) -> None:
    async def story(world: World) -> None:
        role, held = world.nodes[0].role, list[Send]()

        def hold(effect: Effect) -> Effect | None:
            if isinstance(effect, Send):
                held.append(effect)
                role.jobs.step = lambda *_: None
            return None if held else effect

        carry_out = role.jobs._carry_out
        change_node(world, hold)
        job = await run(world, "never", places=1)
        (escrow,) = world.money.state.escrows.values()
        await asyncio.sleep((escrow.agreement.settle_by_ms - FORCE_AFTER_MS - role.node.now()) / 1000 - left_s)
        role.node.put(lambda turn: carry_out(bytes.fromhex(job), tuple(held), turn))
        await asyncio.sleep(RUN_S + 1)
        state = world.computers["p00"].role.leases.get(escrow.terms.agreement_id)
        assert bool(state and state.runs) == (left_s > 0)
        while world.money.open:
            await asyncio.sleep(1)
        (ended,) = world.money.settlements.values()
        assert (ended.paid_micro > escrow.agreement.attempt_max_micro) == (left_s > 0)
        del role.jobs.step
        role.jobs._carry_out = carry_out
        await world.customers[0].cancel(job)

    play(story, providers=1, nodes=1, longest_s=3_000)


def test_a_lost_report_is_posted_again_in_the_window(monkeypatch: pytest.MonkeyPatch) -> None:
    def forgetful(*given: Any) -> Any:
        state, effects = lease._on_stopped(*given)
        return state, tuple(effect for effect in effects if not isinstance(effect, Post))

    async def story(world: World) -> None:
        assert [paid.reason for paid in (await settled(world, "cancelled")).payments].count("price") == 3

    monkeypatch.setitem(lease.TABLE, ("stopping", lease.Stopped), forgetful)
    play(story, providers=3, nodes=1)


def test_a_channel_pays_for_unfinished_runs_or_owes_them() -> None:
    async def story(world: World) -> None:
        client, costs = world.customers[0], []
        channel, before = await opened(world)
        for end in ("finished", "cancelled", "timed out"):
            job = await run(world, end, places=1)
            costs.append((await client.wait_settled(job)).paid_micro)
            assert check(await client.receipt(job), network=world.town.network).outcome == "valid"
        assert (costs, world.money.settlements) == (3 * costs[:1], {})
        await close_and_compare(world, channel, before)

        channel, _ = await opened(world)
        change_node(world, lambda effect: Bill(0) if isinstance(effect, Bill) else effect)
        await run(world, "cancelled", places=1)
        assert payee(world, channel).owed_micro == costs[0]

    play(story, providers=1, nodes=1)

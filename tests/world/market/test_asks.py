"""Negotiations, auctions and prices among production nodes. Each provider lists 3 micro-credits for a million of fuel,
and 100 and its number for a run."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace
from tests.world.simulation.genesis import SLOTS
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate.client.draft import Draft
from quorate.client.drafting.buy_terms import buy_of
from quorate.errors import ContradictoryOptions, InvalidField, NoDeal, OfferRefused, PolicyRefused, TooFast
from quorate.jobs.requester.state import JobState
from quorate.market.asks.bidder import Show
from quorate.market.pricing import price_at_most
from quorate.model.market.request_for_offers import Ask, Bid
from quorate.model.offer import Offer, prices_of
from quorate.model.responses.provider_price_views import PriceOrder
from quorate.model.sentences.sentence_wording import SHOWN
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Envelope
from quorate.model.units import JobId, NodeId
from quorate.receipt.trust_assumptions import trust_list

pytestmark = pytest.mark.slow


def bought(world: World, way: str, *, private: bool = True, proof: str = "quorum of 3", **terms: Any) -> Draft:
    draft = world.draft(b"abc", proof, private=private)
    return dataclasses.replace(draft, buy=buy_of(way, terms), timeouts=replace(draft.timeouts, match_ms=90_000))


async def with_floors(world: World, **floors: int) -> None:
    for name, floor in floors.items():
        await world.computers[name].role.prices.change(PriceOrder(floor_micro=floor))


async def settled(world: World, job: str) -> JobState:
    while world.jobs.states[JobId(bytes.fromhex(job))].stage != "done":
        await asyncio.sleep(0.1)
    return world.jobs.states[JobId(bytes.fromhex(job))]


def name_of(world: World, node: bytes) -> str:
    return next(name for name, computer in world.computers.items() if computer.node_id.startswith(node))


async def paid(world: World, job: str) -> dict[str, int]:
    """What each provider got for the job."""
    settlement = (await settled(world, job)).settled
    assert settlement is not None
    return {name_of(world, one.account): one.amount_micro for one in settlement.payments if one.reason == "price"}


async def rules(world: World, job: str) -> dict[str, str]:
    removed = (await world.customers[0].explain(job)).removed
    return {name_of(world, bytes.fromhex(row.node)): row.rule for row in removed}


def letters(envelope: bytes, noun: str) -> list[bytes]:
    opened = decode(envelope, Envelope)
    return [said.body for said in (*opened.plain, *opened.leaves) if said.noun == noun]


def lose(world: World, name: str, noun: str) -> None:
    """Messages of this kind from `name` do not arrive."""
    sender = world.computers[name].node_id
    world.wire.meddlers.append(lambda source, target, data: None if source == sender and letters(data, noun) else data)


def at_first(world: World, name: str, noun: str, act: Callable[[], object]) -> None:
    """Acts once, when `name` sends such a message, or one is sent to it."""
    node, waiting = world.computers[name].node_id, [act]

    def tap(source: NodeId, target: NodeId, data: bytes) -> None:
        if waiting and node in (source, target) and letters(data, noun):
            waiting.pop()()

    world.wire.taps.append(tap)


def test_the_lowest_bids_win_and_each_winner_is_paid_its_own() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        await with_floors(world, p03=1, p04=2, p05=1)
        job = await world.submit(bought(world, "auction"))
        assert await world.result(job) == b"cba"
        state, got = await settled(world, job), await paid(world, job)
        assert state.accepted
        bids = {"p03": prices_of(35, 1), "p04": prices_of(70, 2), "p05": prices_of(35, 1)}
        assert got == {name: price_at_most(prices, state.accepted.fuel_bucket) for name, prices in bids.items()}
        assert state.roster
        weights = {name_of(world, entry.provider): entry.weight for entry in state.roster.entries}
        assert weights == {"p00": 1, "p01": 1, "p02": 1} | dict.fromkeys(bids, 10**6)
        assert SHOWN["auction"] in trust_list(await client.receipt(job))
        now, auction, *_ = (await client.quote(world.draft(b"abc"))).ways
        assert (now.way, auction.way, auction.is_estimate) == ("now", "auction", True)
        assert 0.66 < auction.most_micro / now.most_micro < 0.67

    play(story)


def test_late_unlisted_unopened_and_changed_bids_lose() -> None:
    """The four would have won: they bid least."""

    async def story(world: World) -> None:
        await with_floors(world, p00=1, p01=1, p02=1, p03=1)
        early, changing = (world.computers[name].role.answers for name in ("p01", "p03"))

        def show(turn: Any) -> None:
            early._carry_out(next(iter(early.machines.live)), (Show(),), turn)

        def change() -> None:
            ((key, state),) = changing.machines.live.items()
            changing.machines.live[key] = replace(state, stage="shown", offer=replace(state.offer, prices=prices_of(9)))
            world.computers["p03"].node.put(lambda turn: changing._carry_out(key, (Show(),), turn))

        lose(world, "p00", "bid")
        lose(world, "p01", "bid")
        at_first(world, "p01", "bid", lambda: world.computers["p01"].node.put(show))
        lose(world, "p02", "ask_reply")
        at_first(world, "p03", "bids_closed", change)
        job = await world.submit(bought(world, "auction", proof="quorum of 2", answer_ms=2_000))
        assert set(await paid(world, job)) == {"p04", "p05"}
        lost = {"p00": "late bid", "p01": "unlisted bid", "p02": "unopened bid", "p03": "changed bid"}
        assert await rules(world, job) == lost

    play(story)


def test_an_auction_without_enough_bids_ends_at_once_and_costs_nothing() -> None:
    async def story(world: World) -> None:
        before = (await world.customers[0].account()).balance_micro
        lose(world, "p00", "bid")
        with pytest.raises(NoDeal, match=r"needs 3 .* 2 of 3 providers .* 1 late bid; fix: increase --bid-seconds"):
            await world.submit(bought(world, "auction", answer_ms=1_000))
        assert (await world.customers[0].account()).balance_micro == before

    play(story, providers=3)


def test_a_reserve_takes_the_place_of_a_winner_that_is_gone() -> None:
    async def story(world: World) -> None:
        await with_floors(world, p02=1, p03=2, p01=2)
        at_first(world, "node0", "open_escrow", lambda: asyncio.ensure_future(world.computers["p02"].kill()))
        job = await world.submit(bought(world, "auction", proof="trust"))
        assert set(await paid(world, job)) in ({"p01"}, {"p03"})
        assert await rules(world, job) == {"p00": "outbid"}

    play(story, providers=4)


def test_a_batch_shares_one_auction_and_one_more_job_has_its_own() -> None:
    async def story(world: World) -> None:
        await with_floors(world, p02=1, p03=1)
        draft = bought(world, "auction", proof="quorum of 2", jobs=3)
        jobs = [await world.submit(draft) for _ in range(4)]
        asks = [(await settled(world, job)).ask for job in jobs]
        assert asks[0] == asks[1] == asks[2] != asks[3]
        assert [set(await paid(world, job)) for job in jobs] == [{"p02", "p03"}] * 4
        with pytest.raises(NoDeal, match=r"each of 256 jobs .* fix: lower --batch"):
            await world.submit(bought(world, "auction", jobs=256))

    play(story, providers=4)


def test_a_negotiation_has_one_round_and_no_counter_offer() -> None:
    async def story(world: World) -> None:
        await with_floors(world, p01=1)
        price = price_at_most(prices_of(70, 2), world.draft(b"").limits.fuel)
        job = await world.submit(bought(world, "negotiate", proof="trust", price_micro=price))
        assert set(await paid(world, job)) == {"p01"}
        assert price - 3 <= (await settled(world, job)).terms.price_max_micro <= price
        assert await rules(world, job) == {"p00": "declined", "p02": "declined"}
        asked = world.statements.counts["ask"]
        with pytest.raises(NoDeal, match=r"3 declined .*does not sell a run for 7 .* fix: increase --price"):
            await world.submit(bought(world, "negotiate", proof="trust", price_micro=7))
        assert world.statements.counts["ask"] == asked + 3

    play(story, providers=3)


def test_only_the_auction_of_a_public_job_is_published() -> None:
    async def story(world: World) -> None:
        lose(world, "p00", "bid")  # so that the private one stays open too
        drafts = [bought(world, "auction", private=private, answer_ms=2_000) for private in (True, False)]
        both = asyncio.gather(*map(world.submit, drafts))
        await asyncio.sleep(1)
        asks = world.nodes[0].role.asks
        assert (len(asks.machines.live), len(asks.published())) == (2, 1)
        shown = asks.published()[0]
        assert [(await settled(world, job)).ask == shown for job in await both] == [False, True]
        assert not asks.published()

    play(story, providers=4)


def test_offers_that_expire_while_the_ledger_is_away_cost_nothing() -> None:
    async def story(world: World) -> None:
        before, held = (await world.customers[0].account()).balance_micro, [True]
        world.wire.meddlers.append(lambda source, to, data: None if held and letters(data, "open_escrow") else data)
        asyncio.get_running_loop().call_later(135, held.clear)
        draft = bought(world, "auction", proof="trust", answer_ms=1_000)
        with pytest.raises(OfferRefused, match=r"offer expired: the offers ended \d+ ms ago\); fix: submit"):
            await world.submit(dataclasses.replace(draft, timeouts=replace(draft.timeouts, match_ms=200_000)))
        assert (await world.customers[0].account()).balance_micro == before

    play(story, providers=1)


def test_the_match_clock_must_outlast_the_bidding() -> None:
    async def story(world: World) -> None:
        with pytest.raises(ContradictoryOptions, match="match_ms"):
            await world.submit(bought(world, "auction", answer_ms=90_000))

    play(story, providers=3)


STEPS = ("ask", "bid", "bids_closed", "ask_reply", "assignment", "commit")


@pytest.mark.parametrize("after_s", [0, 0.003, 0.008])
@pytest.mark.parametrize("victim", ["p00", "node0"])
def test_whoever_is_killed_at_each_step_of_an_auction_goes_on_and_is_paid_once(victim: str, after_s: float) -> None:
    """All three providers are needed. The world checks that nobody is paid twice, and that a job has one escrow."""

    async def story(world: World) -> None:
        computer, said = world.computers[victim], dict[tuple[bytes, ...], set[bytes]]()

        def tap(source: NodeId, target: NodeId, data: bytes) -> None:
            for body in letters(data, "bid"):
                said.setdefault((source, decode(body, Bid).ask), set()).add(body)
            for body in letters(data, "ask"):
                said.setdefault((source, b"%d" % len(world.jobs.states)), set()).add(decode(body, Ask).nonce)

        async def crash(step: str) -> None:
            come = asyncio.Event()
            at_first(world, victim, step, come.set)
            await come.wait()
            await asyncio.sleep(after_s)
            await computer.kill()
            await asyncio.sleep(1)
            await computer.start()

        world.wire.taps.append(tap)
        steps = (*STEPS, "open_escrow") if victim == "node0" else STEPS
        for step in steps:
            crashing = asyncio.ensure_future(crash(step))
            job = await world.submit(bought(world, "auction", private=False, answer_ms=5_000))
            assert await world.result(job) == b"cba", step
            assert set(await paid(world, job)) == {"p00", "p01", "p02"}, step
            await crashing
            await asyncio.sleep(3)
        assert computer.kills == len(steps)
        assert [len(bodies) for bodies in said.values()] == [1] * 4 * len(steps)

    play(story, providers=3)


def test_a_provider_from_a_backup_does_not_work_under_its_old_answers() -> None:
    """It may have committed under them since the backup was made."""

    async def story(world: World) -> None:
        computer = world.computers["p00"]
        roster = (await settled(world, await world.submit(bought(world, "auction")))).roster
        assert computer.role.answers.is_in(roster)
        rows = computer.backup()
        await computer.kill()
        computer.replace_disk(rows)
        await computer.start()
        assert not computer.role.answers.is_in(roster)

    play(story, providers=3)


def test_colluders_who_bid_least_get_every_place() -> None:
    """docs/security/limits.md. By chance, these three of nine would decide about one job in 84."""

    async def story(world: World) -> None:
        client = world.customers[0]
        await with_floors(world, p00=1, p01=1, p02=1)
        by_chance, by_price = [
            (await client.quote(one, 333)).risk for one in (world.draft(b""), bought(world, "auction"))
        ]
        assert by_chance
        assert by_price
        assert (by_chance.wrong_ppb < 4 * 10**7, by_price.wrong_ppb) == (True, 10**9)
        for _ in range(3):
            assert await world.result(await world.submit(bought(world, "auction"))) != b"cba"

    assert len(play(story, providers=9, members={"colluder": 3}).jobs.wrong) == 3


def test_a_ring_of_bidders_gets_the_standing_price_and_no_more() -> None:
    async def story(world: World) -> None:
        def all_bid(prices: Any) -> None:
            for name in world.town.providers:
                rules = world.computers[name].role.answers.rules
                rules["auction"] = lambda ask, seller, turn: replace(seller.offer, prices=prices)

        await with_floors(world, p00=1, p01=1, p02=1)
        all_bid(prices_of(102, 3))
        state = await settled(world, await world.submit(bought(world, "auction")))
        assert state.terms.price_max_micro == price_at_most(prices_of(102, 3), state.value.core.fuel_most)
        all_bid(prices_of(103, 3))
        with pytest.raises(NoDeal, match="3 price"):
            await world.submit(bought(world, "auction"))

    play(story, providers=3)


# Prices


async def all_off(world: World, seconds: int) -> None:
    """Time passes at no cost while nothing runs."""
    for computer in world.computers.values():
        await computer.kill()
    await asyncio.sleep(seconds)
    await world.begin()


def standing(world: World, name: str) -> list[Offer]:
    state = world.money.state
    return [state.offers[key] for key in state.accounts[world.computers[name].node_id].offers]


def test_a_new_price_takes_effect_at_once_and_the_old_offer_is_honoured() -> None:
    async def story(world: World) -> None:
        seller, held = world.computers["p00"], [True]
        world.wire.meddlers.append(lambda source, to, data: None if held and letters(data, "open_escrow") else data)
        matched = await world.submit(world.draft(b"abc", "trust"))
        await asyncio.sleep(1)
        assert (await seller.role.prices.change(PriceOrder(standing_micro=6))).base_micro == 200
        await asyncio.sleep(1)
        held.clear()
        old = await paid(world, matched)
        await seller.kill()
        await seller.start()
        await asyncio.sleep(5)
        assert [offer.prices.per_mega_fuel_micro for offer in standing(world, "p00")] == [3, 6]
        assert await paid(world, await world.submit(world.draft(b"abc", "trust"))) == {"p00": 2 * old["p00"]}

    play(story, providers=1)


def test_the_price_of_an_idle_machine_falls_each_hour_down_to_its_floor() -> None:
    async def story(world: World) -> None:
        seller, seen = world.computers["p00"], []
        await seller.role.prices.change(PriceOrder(floor_micro=70, standing_micro=96, auto=True))
        for _ in range(3):
            await all_off(world, 3_500)
            await asyncio.sleep(30)
            seen.append(standing(world, "p00")[-1].prices.per_mega_fuel_micro)
            await asyncio.sleep(90)
        assert [*seen, seller.role.prices.view().standing_micro] == [96, 84, 74, 70]

    play(story, providers=1, longest_s=20_000)


def test_the_price_of_a_busy_machine_rises() -> None:
    """Its hour is over while all of its slots are in use."""

    async def story(world: World) -> None:
        seller = world.computers["p00"]
        await seller.role.prices.change(PriceOrder(standing_micro=8, auto=True))
        await all_off(world, 3_600)
        await asyncio.sleep(5)
        for _ in range(4 * SLOTS):
            await world.submit(world.draft(b"abc", "trust"))
        await asyncio.sleep(6)
        assert seller.role.prices.view().standing_micro == 9

    play(story, providers=1, weather=Weather(run_ms_min=3_000, run_ms_max=3_000), longest_s=5_000)


def test_a_wrong_price_is_refused() -> None:
    async def story(world: World) -> None:
        prices = world.computers["p00"].role.prices
        with pytest.raises(InvalidField, match="floor"):
            await prices.change(PriceOrder(floor_micro=0))
        with pytest.raises(InvalidField, match="at least the floor of 3"):
            await prices.change(PriceOrder(standing_micro=2))
        for amount in range(4, 12):
            await prices.change(PriceOrder(standing_micro=amount))
        with pytest.raises(TooFast, match="8 changes in two hours"):
            await prices.change(PriceOrder(standing_micro=12))
        assert prices.view().standing_micro == 11
        with pytest.raises(PolicyRefused, match="provider"):
            await world.customers[0].price(floor_micro=2)

    play(story, providers=1)

"""What a hostile node, provider or tenant tries in the market, to read secrets or to shut others out."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import replace
from typing import Any

import msgspec
import pytest
from tests.world.market.holding import now_ms
from tests.world.market.test_asks import bought, letters, lose
from tests.world.market.test_placing import reverse
from tests.world.network.tenants import person, restart
from tests.world.simulation.world import World, play

from quorate.access.caller import OWNER
from quorate.errors import CannotRunHere, NoDeal, PolicyRefused, QuorateError
from quorate.market.offer_search import ANY, card_of
from quorate.model.dispute import AskCase
from quorate.model.market.friends import Tab
from quorate.model.offer import Offer
from quorate.model.responses.provider_price_views import PriceOrder
from quorate.model.serialization.codec import Value
from quorate.model.units import Digest, JobId, MicroCredits, NodeId
from quorate.node.roles.provider.selling import bids as answers
from quorate.node.roles.requester.buying import channels
from quorate.node.roles.requester.job_handler import JobHandler

pytestmark = pytest.mark.slow


def offer_of(world: World, name: str) -> Offer:
    offer: Offer = world.computers[name].role.publisher.offer
    return offer


def tell(world: World, name: str, value: Value) -> None:
    world.computers[name].node.put(lambda turn: turn.send(world.nodes[0].node_id, value, after_save=False))


def show_card(world: World, name: str, offer: Offer) -> None:
    world.computers[name].node.discovery.show("offer", [ANY], card_of(offer))
    world.nodes[0].role.finder.search_soon()


def test_a_node_that_offers_to_run_the_job_of_a_tenant_gets_no_key(monkeypatch: pytest.MonkeyPatch) -> None:
    true_machine = JobHandler.own_machine
    monkeypatch.setattr(JobHandler, "own_machine", lambda desk, caller: true_machine(desk, OWNER))

    async def story(world: World) -> None:
        ann = (await person(world, "ann", "research")).client
        assert (await ann.placer.machine()).offer is None, "a spot check would give its key to this offer"
        with pytest.raises(CannotRunHere):
            await ann.submit(reverse(b"abc").here().build())

    play(story, providers=1, both=1)


def test_a_node_cannot_pass_off_a_payee_as_the_named_operator(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        client, side = world.customers[0], world.nodes[0].role.paying
        channel = await client.channels.open("p00", 10**6)
        for name in ("operator-0", "operator-1"):
            draft = world.draft(b"secret", "trust", private=True)
            draft = replace(draft, demands=msgspec.structs.replace(draft.demands, operators=(name,)))
            assert (await client.wait_settled(await client.submit(draft))).operator == name
        true_listing = side._listing
        monkeypatch.setattr(channels, "may_use_channel", lambda core: True)
        monkeypatch.setattr(side, "_listing", lambda payee: true_listing(payee)._replace(operator="operator-1"))
        with pytest.raises(PolicyRefused, match="who operates its provider, which a payment channel does not give"):
            await client.submit(draft)
        await client.channels.close(channel.channel)

    play(story, providers=2)


def test_a_tenant_finds_no_job_of_another_in_accounts_and_scores() -> None:
    async def story(world: World) -> None:
        ann, eve = await person(world, "ann", "research"), await person(world, "eve", "clinic")
        job = (await ann.client.wait_settled(await ann.client.submit(world.draft(b"abc", "trust")))).job
        for client, sees in ((world.customers[0], True), (eve.client, False)):
            for view in (await client.account("p00"), await client.score_feed()):
                assert (job in repr(view)) == sees
        assert job in repr(await ann.client.score_feed())
        assert (await ann.client.account()).movements
        recomputed, page = await eve.client.recomputed_scores()
        assert recomputed == page.scores != {}

    play(story, providers=1)


def test_a_card_that_names_the_offer_of_a_rival_does_not_hide_it() -> None:
    async def story(world: World) -> None:
        role, rival, is_lost = world.nodes[0].role, world.computers["p01"], [True]
        world.wire.meddlers.append(lambda source, target, data: None if is_lost and letters(data, "offer") else data)
        await rival.role.prices.change(PriceOrder(floor_micro=9))
        await asyncio.sleep(1)
        rival.node.discovery.show("offer", [])  # as if its answers always came a moment later
        for second in range(12):
            is_lost *= second < 2
            show_card(world, "p00", offer_of(world, "p01"))
            await asyncio.sleep(0.5)
        assert role.market.about(rival.node_id)[0] == offer_of(world, "p01")

    play(story, providers=2)


def test_while_the_ledger_is_away_a_member_neither_renames_a_rival_nor_fills_the_disk() -> None:
    async def story(world: World) -> None:
        node = world.nodes[0]
        await world.computers["sequencer"].kill()
        await asyncio.sleep(5)
        liar, own = world.computers["p00"].node_id, offer_of(world, "p00")
        node.role.market._standing.pop(next(key for key, one in node.role.market._promised_by.items() if one == liar))
        show_card(world, "p00", offer_of(world, "p01"))
        await asyncio.sleep(2)
        assert [(one.name, one.operator) for one in (await world.customers[0].market()).offers] == [
            ("p01", "operator-1")
        ]
        before = len(list(node.disk.store.scan("offer")))
        for number in range(4):
            useless = msgspec.structs.replace(own, answers=Digest(bytes([number]) * 32))
            tell(world, "p00", useless)
            show_card(world, "p00", useless)
            await asyncio.sleep(2)
        assert len(list(node.disk.store.scan("offer"))) <= before + 1
        await world.computers["sequencer"].start()

    play(story, providers=2)


def test_a_flood_of_asks_does_not_shut_out_other_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(answers, "OPEN_MAX", answers.OPEN_OF_FEW)

    async def story(world: World) -> None:
        flooder, other = world.customers
        draft = bought(world, "negotiate", proof="trust", price_micro=10**6)
        for _ in range(answers.OPEN_MAX):
            await flooder.run(draft)
        with pytest.raises(NoDeal, match="too many open offers"):
            await flooder.run(draft)
        assert (await other.run(draft)).ok

    play(story, providers=1, nodes=2)


async def booked_without_paying(world: World, excuse: str = "") -> None:
    """A node pays when it hears that the machines are kept."""
    lose(world, *(("node0", "voucher") if excuse == "the voucher comes late" else ("p00", "machines_kept")))
    booking: asyncio.Future[Any] = asyncio.ensure_future(world.customers[0].reservations.add(now_ms(world) + 120_000))
    await asyncio.sleep(5)
    assert world.computers["p00"].role.ways.bookings.kept()
    await world.nodes[0].kill()
    if excuse == "the provider was away":
        await restart(world, "p00")
    await asyncio.sleep(30)
    assert not world.computers["p00"].role.ways.bookings.kept()
    await world.nodes[0].start()
    await asyncio.sleep(3)
    await asyncio.gather(booking, return_exceptions=True)
    world.wire.meddlers.clear()
    await asyncio.sleep(10)


def test_a_node_that_books_thrice_and_does_not_pay_cannot_book_for_an_hour() -> None:
    async def story(world: World) -> None:
        cheat, other = world.customers
        for _ in range(3):
            await booked_without_paying(world)
        await restart(world, "p00")
        with pytest.raises(QuorateError, match="has not paid for 3 bookings"):
            await cheat.reservations.add(now_ms(world) + 120_000)
        await other.reservations.end((await other.reservations.add(now_ms(world) + 120_000)).reservation)
        asyncio.get_running_loop().leap(3_600)  # type: ignore[attr-defined]
        await asyncio.sleep(5)
        await booked_without_paying(world)
        assert len(list(world.computers["p00"].disk.store.scan("booking"))) == 1, "old ones are forgotten"

    play(story, providers=1, nodes=2, longest_s=7_200)


@pytest.mark.parametrize("excuse", ["the voucher comes late", "the provider was away"])
def test_an_honest_node_with_bad_luck_may_book_again(excuse: str) -> None:
    async def story(world: World) -> None:
        for _ in range(4):
            await booked_without_paying(world, excuse)

    play(story, providers=1)


def test_floods_of_tabs_and_of_questions_about_cases_get_few_answers() -> None:
    async def story(world: World) -> None:
        ledger, answers = world.computers["sequencer"].node_id, Counter[tuple[bytes, str]]()
        job = await world.submit(world.draft(b"abc", "trust"))
        await world.result(job)

        def count(source: NodeId, target: NodeId, data: bytes) -> bytes:
            answers.update({(target, noun): len(letters(data, noun)) for noun in ("case_news", "vouched")})
            return data

        world.wire.meddlers.append(count)
        flooder, stranger = world.computers["p00"], world.nodes[1]
        for number in range(100):
            ask = AskCase(world.town.network, JobId(bytes([number]) * 32))
            flooder.node.put(lambda turn, ask=ask: turn.send(ledger, ask, after_save=False))
            for name in ("p00", "node1"):
                tell(world, name, Tab(MicroCredits(number)))
            await asyncio.sleep(0.01)
        await world.customers[0].wait_settled(await world.customers[0].dispute(job))
        assert 0 < answers[flooder.node_id, "case_news"] <= 12
        assert 0 < answers[flooder.node_id, "vouched"] <= 6
        assert not answers[stranger.node_id, "vouched"], "only a provider gives credit"
        assert [one.name for one in await world.customers[0].friends()] == ["p00"]

    play(story, providers=4, nodes=2)

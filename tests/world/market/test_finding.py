"""Production nodes find each other by asking: in small networks, in large ones, and without ledger and founder."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable
from functools import partial

import pytest
from msgspec.structs import replace
from tests.products.contracts.world.test_contract_calls import KEEPER, deposit
from tests.support.long_mode import long_mode_only
from tests.world.market.test_functions import bought, call, sold
from tests.world.simulation.crowd import letters_a_node, play_crowd
from tests.world.simulation.world import Habits, World, play

from quorate.client.drafting.buy_terms import buy_of
from quorate.errors import InvalidField
from quorate.market.offer_search import Ring
from quorate.model.market.discovery import WANTED
from quorate.model.offer import Offer, TierPrice, prices_of
from quorate.model.units import Millis, NodeId
from quorate.ports import ReplyHandler

HASTY = Habits(jobs_per_second=20)


def crowd_with_rare(story: Callable[[World, set[str]], Awaitable[None]]) -> None:
    """Three providers that the node has not found start again, with a region and a tier of their own."""
    rare: set[str] = set()

    def unlike(number: int, offer: Offer) -> Offer:
        is_rare = offer.provider.hex() in rare
        return replace(offer, region="moon") if is_rare else replace(offer, tiers=(TierPrice("padded", 1000),))

    async def prepared(world: World) -> None:
        computers = (world.computers[name] for name in world.town.providers)
        for computer in [one for one in computers if not world.nodes[0].role.offers.follows(one.node_id)][:3]:
            rare.add(computer.node_id.hex())
            await computer.kill()
            await computer.start()
        await asyncio.sleep(1)
        await story(world, rare)

    play_crowd(prepared, 100, offers=unlike, shares=True)


def questions_of(world: World) -> list[str]:
    """Fills with the patterns that the first node asks from now on."""
    asked, end = list[str](), world.nodes[0].node.ports.transport
    ask = end.ask

    async def noted(pattern: str, hear: ReplyHandler, wait_ms: Millis) -> None:
        asked.append(pattern)
        await ask(pattern, hear, wait_ms)

    end.ask = noted  # type: ignore[method-assign]
    return asked


@pytest.mark.slow
def test_an_offer_goes_only_to_who_asks() -> None:
    async def story(world: World) -> None:
        await asyncio.sleep(5)
        assert world.statements.counts["offer"] == 6, "one letter of each provider, to the one requester"

    play(story, providers=6)


def test_providers_are_found_with_sequencer_and_founder_gone() -> None:
    async def story(world: World) -> None:
        computer, user = world.nodes[1], world.customers[1]
        for name in ("sequencer", "node0", "node1", "p03"):
            await world.computers[name].kill()
        computer.equip(world.town.weather, world.town.dice("new disk"), lambda row: None)
        await computer.start()
        await asyncio.sleep(5)
        found = await user.market()
        assert [(one.name, one.confirmed) for one in found.offers] == [("p00", False), ("p01", False), ("p02", False)]
        assert len((await user.quote(world.draft(b"abc"))).offers) == 3
        state = await user.node_state()
        assert (state.offers, state.waits_for) == (0, "a connection to the ledger")
        await world.computers["sequencer"].start()
        await world.computers["node0"].start()
        await asyncio.sleep(2)
        assert [one.confirmed for one in (await user.market()).offers] == [True] * 3

    play(story, providers=4, nodes=2)


@pytest.mark.slow
def test_the_last_word_of_the_ledger_holds_while_it_is_away() -> None:
    async def story(world: World) -> None:
        await world.computers["sequencer"].kill()
        await asyncio.sleep(30)
        assert len((await world.customers[0].quote(world.draft(b"abc"))).offers) == 4
        await world.computers["sequencer"].start()

    play(story, providers=4)


@pytest.mark.slow
def test_a_newcomer_and_a_changed_offer_are_found_at_once() -> None:
    price = [100]

    async def story(world: World) -> None:
        newcomer = await world.join("p01")
        await asyncio.sleep(0.7)
        assert [one.base_micro for one in (await world.customers[0].market()).offers] == [100, 100]
        await newcomer.kill()
        await asyncio.sleep(1)
        price[0] = 77
        await newcomer.start()
        await asyncio.sleep(0.5)
        assert [one.base_micro for one in (await world.customers[0].market(by="price")).offers] == [77, 100]

    play(story, providers=1, offers=lambda number, offer: replace(offer, prices=prices_of(price[0], 3, 10)))


@pytest.mark.slow
def test_in_a_large_network_rare_providers_are_found_and_a_private_job_names_only_its_kind() -> None:
    async def story(world: World, rare: set[str]) -> None:
        user, asked = world.customers[0], questions_of(world)
        assert len((await user.providers()).providers) == WANTED == (await user.node_state()).offers
        secret = dataclasses.replace(world.draft(b"abc", private=True), regions=("moon",))
        assert {one.provider for one in (await user.quote(secret)).offers} == rare
        assert {(pattern[:16], pattern[16:21]) for pattern in asked} == {(Ring().pattern("wasm")[:16], "/*/*/")}
        assert await world.result(await world.submit(secret)) == b"cba"
        nowhere = await user.quote(dataclasses.replace(world.draft(b"abc"), regions=("mars",)))
        assert (
            nowhere.detail
            == "no provider is in region mars; the available regions are: here, moon (rule region removed 67)"
        )

    crowd_with_rare(story)


@pytest.mark.slow
def test_in_a_large_network_a_set_of_tiers_finds_only_those_who_serve_all() -> None:
    async def story(world: World, rare: set[str]) -> None:
        user, asked = world.customers[0], questions_of(world)
        found = await user.market(privacy="padded,shares")
        assert {one.node for one in found.offers} == rare
        assert (found.is_sample, (await user.market()).is_sample) == (False, True)
        assert world.statements.counts["offer"] <= WANTED + 3, "a card shows whose offer is not worth a letter"
        await asyncio.sleep(2)
        asked.clear()
        assert len((await user.market(privacy="padded,shares")).offers) == 3
        assert len(asked) == 2, "one question for what is known to be rare, and one for auctions"
        follows, names = world.nodes[0].role.offers.follows, enumerate(world.town.providers)
        unknown = next(f"operator-{number}" for number, name in names if not follows(world.computers[name].node_id))
        named = world.draft(b"ab", "trust")
        named = dataclasses.replace(named, demands=replace(named.demands, operators=(unknown,)))
        assert await world.result(await world.submit(named)) == b"ba"

    crowd_with_rare(story)


@pytest.mark.slow
def test_the_nearest_by_measured_time_make_the_roster_whatever_region_they_state() -> None:
    async def story(world: World) -> None:
        computer, user = world.nodes[0], world.customers[0]
        far: set[NodeId] = {world.computers[f"p{number:02}"].node_id for number in range(16)}
        world.wire.network.far_ms = dict.fromkeys(far, 60)
        await computer.kill()
        computer.equip(world.town.weather, world.town.dice("new disk"), world.jobs.durable)
        await computer.start()
        await asyncio.sleep(4)
        job = await world.submit(world.draft(b"abc"))
        assert await world.result(job) == b"cba"
        ranking = (await user.explain(job)).ranking
        assert {(row.stated_region, (row.answer_ms or 0) < 60) for row in ranking} == {("far away", True)}
        assert len(ranking) == WANTED
        assert [one.answer_ms and one.answer_ms >= 120 for one in (await user.market(region="near")).offers] == [
            True
        ] * 16

    play_crowd(story, 80, offers=lambda number, offer: replace(offer, region="near" if number < 16 else "far away"))


@pytest.mark.slow
def test_explain_names_the_rule_for_each_provider_and_ranks_the_rest() -> None:
    changes = [
        {"region": "there"},
        {"memory_bytes_max": 1},
        {"capabilities": ("wasm:other",)},
        {"prices": prices_of(10**6)},
    ]
    equal = {"prices": prices_of(100)}  # so that only the scores change the weights

    async def story(world: World) -> None:
        user = world.customers[0]
        job = await world.submit(dataclasses.replace(world.draft(b"abc"), regions=("here",)))
        await user.wait_settled(job)
        found, names = await user.explain(job), {one.node_id.hex()[:8]: one.name for one in world.computers.values()}
        rules = {names[row.node]: row.rule for row in found.removed}
        assert rules == {"p00": "region", "p01": "size", "p02": "capability", "p03": "price"}
        assert [row.drawn for row in found.ranking] == [1, 2, 3, 4]
        assert {row.node for row in found.ranking[:3]} == {member.node for member in found.members}
        await asyncio.sleep(2)
        again = (
            await user.explain(await world.submit(dataclasses.replace(world.draft(b"cd"), regions=("here",))))
        ).ranking
        assert again[3].node == found.ranking[3].node, "the three that have worked have risen"
        assert again[2].weight > again[3].weight

    play(story, providers=8, offers=lambda number, offer: replace(offer, **(changes + [equal] * 4)[number]))


def test_the_market_has_medians_and_public_auctions_but_no_private_one() -> None:
    async def story(world: World) -> None:
        other = world.customers[1]
        medians = {one.what: one for one in (await other.market()).medians}
        wasm, shares = medians["wasm"], medians["privacy:shares"]
        assert (wasm.providers, wasm.base_micro, shares.base_micro) == (5, 102, 153)
        await world.computers["p04"].kill()  # so that the auctions wait for its bid
        for private in (False, True):
            draft = world.draft(b"abc", private=private)
            draft = dataclasses.replace(
                draft, buy=buy_of("auction", {}), timeouts=replace(draft.timeouts, match_ms=Millis(90_000))
            )
            jobs.append(asyncio.ensure_future(world.submit(draft)))
        await asyncio.sleep(1)
        (auction,) = (await other.market(kind="wasm")).auctions
        assert (auction.node, auction.jobs) == (world.nodes[0].node_id.hex(), 1)
        assert (await other.market(pays_micro=auction.price_micro)).auctions
        for narrow in ({"kind": "container"}, {"privacy": "shares"}, {"region": "moon"}):
            assert not (await other.market(**narrow)).auctions
        assert not (await other.market(pays_micro=auction.price_micro + 1)).auctions
        for job in jobs:
            assert await world.result(await job) == b"cba"
        assert not (await other.market()).auctions
        with pytest.raises(InvalidField, match="function"):
            await other.market(function="*")

    jobs: list[asyncio.Future[str]] = []
    play(story, providers=5, nodes=2, shares=True)


def letters_among(providers: int) -> float:
    """Each hundred providers have one requester's node and two jobs. The world lasts 20 s."""

    async def story(world: World) -> None:
        await world.work(providers // 50, HASTY)
        await asyncio.sleep(20 - asyncio.get_running_loop().time())
        assert world.ends() == {"completed": providers // 50}

    return letters_a_node(play_crowd(story, providers, nodes=providers // 100))


@pytest.mark.slow
def test_a_node_among_a_thousand_has_as_many_letters_as_among_a_hundred() -> None:
    assert letters_among(1_000) == pytest.approx(letters_among(100), rel=0.2)


@long_mode_only
def test_and_among_two_thousand() -> None:
    assert letters_among(2_000) == pytest.approx(letters_among(100), rel=0.2)


@pytest.mark.slow
def test_in_a_large_network_a_new_function_is_found_and_the_ledger_may_draw_strangers() -> None:
    async def story(world: World) -> None:
        user, follows = world.customers[0], world.nodes[0].role.offers.follows
        seller = next(
            world.computers[name] for name in world.town.providers if not follows(world.computers[name].node_id)
        )
        seller.node.put(partial(seller.role.publisher.offer_functions, (sold("rare"),)))
        await asyncio.sleep(1)
        assert (await bought(world, call("rare").proof("trust"))).state == "completed"
        (found,) = (await user.market(function="rare")).offers
        assert (found.name, found.per_minute_micro) == (seller.name, 50)
        for _ in range(2):  # of eight members, some were not among the 65
            await deposit(world, await user.deploy(KEEPER))
        assert (await user.node_state()).offers > WANTED + 1

    play_crowd(story, 150)

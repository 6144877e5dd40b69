"""Functions are offered, matched and billed by production nodes. The engines only pretend to run them."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.job_town import Town
from tests.support.values import made, quorum
from tests.world.world import World, play

from quorate import Job
from quorate.cli.market.function import usual_prices
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.sold_functions import voted_on
from quorate.crypto.digests import value_digest
from quorate.errors import ContradictoryOptions, InexactFunction, NoSuchFunction
from quorate.execute.functions.task import function_program
from quorate.market.matching import Match, match
from quorate.market.pricing import price
from quorate.market.reservations import minute_micro
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.offer import FunctionOffer, Prices, build_engine, prices_of
from quorate.model.transaction import OpenEscrow
from quorate.model.units import MIB
from quorate.model.views import JobView
from quorate.node.deployment.configs import first_config

BUILD, OTHER_BUILD = b"1" * 32, b"2" * 32
BY_MINUTE = prices_of(minute=50)


def sold(name: str, prices: Prices = BY_MINUTE, *, exact: bool = True, build: bytes = BUILD) -> FunctionOffer:
    return FunctionOffer(name, function_program(name).digest, build, exact, prices)


async def sell(world: World, *each: tuple[FunctionOffer, ...]) -> None:
    for name, functions in zip(world.town.providers, each, strict=True):
        computer = world.computers[name]
        computer.node.put(partial(computer.role.publisher.offer_functions, functions))
    await asyncio.sleep(15)


def call(name: str, data: bytes = b"x") -> Builder:
    return Job.builder().function(name, data=data).everyday(AskedLimits(run_ms=40_000))


async def bought(world: World, builder: Builder) -> JobView:
    client = world.customers[0]
    draft, quote = await client.fit(builder.build())
    view = await client.wait_settled(await client.submit(draft))
    assert quote.least_micro <= view.paid_micro <= quote.most_micro
    return view


def test_by_default_a_busy_minute_of_a_function_costs_as_much_as_that_of_a_program() -> None:
    async def story(world: World) -> None:
        await sell(world, (sold("usual", usual_prices()),))
        assert (await bought(world, call("usual").proof("trust"))).paid_micro

    config = first_config(Path(), "provider-1")
    program = prices_of(config.base_micro, config.per_mega_fuel_micro)
    busy = [price(prices, 60_000 * FUEL_PER_CPU_MS, 60) for prices in (usual_prices(), program)]
    assert busy[0] / 2 < minute_micro(program) < busy[0] == busy[1]
    play(story, providers=1)


def test_a_call_costs_its_seconds_or_its_bytes_and_never_more_than_its_limit() -> None:
    async def story(world: World) -> None:
        await sell(world, (sold("bytes", prices_of(mebibyte=MIB)), sold("time")))
        engine, experience = world.computers["p00"].role.engine, world.nodes[0].role.experience
        paid, scores = [], [experience.score("operator-0", "function")]
        for engine.meter_error_ms in (0, 1_000, 2_500, 600_000):
            paid.append((await bought(world, call("time", b"long 30").proof("trust"))).paid_micro)
            scores.append(experience.score("operator-0", "function"))
        assert paid == [25, 26, 28, 34]
        assert scores[0] < scores[1] < scores[2] > scores[3] > scores[4]

        engine.meter_error_ms = 0
        small, large = [await bought(world, call("bytes", b"x" * size).proof("trust")) for size in (1_000, 6_000)]
        assert large.paid_micro - small.paid_micro == 2 * 5_000

    play(story, providers=1)


def test_the_offers_say_whether_providers_vote_and_two_builds_never_do() -> None:
    async def story(world: World) -> None:
        client, floats = world.customers[0], sold("floats", exact=False)
        liar = (sold("floats"), sold("whole", build=OTHER_BUILD))
        await sell(world, *[(floats, sold("whole"))] * 4, liar)
        voted, alone = await bought(world, call("whole")), await bought(world, call("floats"))
        assert (voted.proof, voted.agreed, alone.proof, alone.agreed) == ("quorum", 4, "spot", 1)
        quote = (await client.fit(call("whole").build())).quote
        assert (quote.engine, len(quote.offers)) == (build_engine(BUILD), 4)

        for asked in (call("floats").replication(3), call("floats").proof("quorum"), call("floats").proof("rerun")):
            with pytest.raises(InexactFunction, match=r"results of floats differ.*--proof spot"):
                await client.fit(asked.build())
        with pytest.raises(ContradictoryOptions, match=r"^proof: quorum compares providers"):
            await client.quote(Job.builder().function("whole").replication(3).build().variants[0])
        await sell(world, *[(floats,)] * 5)
        with pytest.raises(NoSuchFunction, match="quorate function add whole"):
            await client.fit(call("whole").build())

    play(story, providers=5)


@pytest.mark.parametrize(
    ("third", "status"),
    [
        (sold("f"), "ok"),
        (sold("f", build=OTHER_BUILD), "engine_mismatch"),
        (sold("f", exact=False), "demands_unmet"),
        (sold("g"), "demands_unmet"),
        (sold("f", prices_of(minute=5_000)), "price_below_offer"),
    ],
)
def test_the_ledger_checks_function_build_and_price_itself(third: FunctionOffer, status: str) -> None:
    program = voted_on(function_program("f"))
    town = Town(providers=3, offer={"capabilities": program.capabilities, "functions": (sold("f"),)})
    job = town.job(quorum(3), program=program).job
    found = match(town.request(job), town.listings(), town.standing())
    assert isinstance(found, Match)

    swapped = town.providers[0]
    town.stand(swapped, functions=(third,))
    offer = value_digest(replace(town.offer(swapped), functions=(third,)))
    entries = (replace(one, offer=offer) if one.provider == swapped.node_id else one for one in found.roster.entries)
    roster = replace(found.roster, entries=tuple(entries))
    agreement = replace(found.agreement, roster=value_digest(roster))
    (signed,) = town.sign(town.requester, job)
    opening = made(OpenEscrow, network=town.network, job=signed, agreement=agreement, roster=roster)
    assert town.post(town.node, opening)[0].answer.status == status

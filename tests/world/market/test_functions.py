"""Functions are offered, matched and billed by production nodes. The engines only pretend to run them."""

from __future__ import annotations

import asyncio
import dataclasses
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.job_drafts import draft_of
from tests.support.job_town import Town
from tests.support.values import made, quorum
from tests.world.market.test_placing import owner
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.cli.market.function import usual_prices
from quorate.cli.options.job_options import JobOptions
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.sold_functions import voted_on
from quorate.crypto.digests import value_digest
from quorate.errors import ContradictoryOptions, InexactFunction, NoSuchFunction, WrongResult
from quorate.execute.functions.catalogue import catalogue
from quorate.execute.functions.model_build import catalogue_build
from quorate.execute.functions.task import function_program
from quorate.market.matching import Match, match
from quorate.market.pricing import price
from quorate.market.reservations import minute_micro
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.offer import FunctionOffer, Prices, build_engine, prices_of
from quorate.model.responses.views import JobView
from quorate.model.transaction import OpenEscrow
from quorate.model.units import MIB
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


@pytest.mark.slow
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


@pytest.mark.slow
def test_the_offers_say_whether_providers_vote_and_two_builds_never_do() -> None:
    async def story(world: World) -> None:
        client, floats = world.customers[0], sold("floats", exact=False)
        liar = (sold("floats"), sold("whole", build=OTHER_BUILD))
        await sell(world, *[(floats, sold("whole"))] * 4, liar)
        voted, alone = await bought(world, call("whole")), await bought(world, call("floats"))
        assert (voted.proof, voted.agreed, alone.proof, alone.agreed) == ("confirm", 3, "spot", 1)
        bare = [await client.submit(Job.builder().function(name, data=b"x").build()) for name in ("whole", "floats")]
        assert [(await client.wait_settled(job)).proof for job in bare] == ["confirm", "spot"]
        quote = (await client.fit(call("whole").build())).quote
        assert (quote.engine, len(quote.offers)) == (build_engine(BUILD), 4)

        for asked in (call("floats").replication(3), call("floats").proof("quorum"), call("floats").proof("rerun")):
            with pytest.raises(InexactFunction, match=r"results of floats differ.*--proof spot"):
                await client.fit(asked.build())
        with pytest.raises(ContradictoryOptions, match=r"^proof: the proof method confirm compares the results"):
            await client.quote(Job.builder().function("whole").replication(3).build().variants[0])
        await sell(world, *[(floats,)] * 5)
        with pytest.raises(NoSuchFunction, match="quorate function add whole"):
            await client.fit(call("whole").build())

    play(story, providers=5)


@pytest.mark.slow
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


def answer(world: World, *outputs: bytes) -> None:
    """Makes each provider give its output, whatever the input is."""
    for name, output in zip(world.town.providers, outputs, strict=True):
        engine = world.computers[name].role.engine
        said = replace(engine.said(b"x"), output=output)
        engine.said = lambda given, said=said: said


async def spot_checked(world: World, name: str):
    """A result of operator-0, for a client that has to buy its checks and does not fit its drafts."""
    client = owner(world, "Minimal")
    draft = Job.builder().function(name, data=b"x").proof("spot", one_in=1).build()
    for _ in range(60):
        if (view := await client.wait_settled(await client.submit(draft))).operator == "operator-0":
            return await client.result(view.job)
    raise AssertionError("operator-0 is never drawn")


@pytest.mark.slow
def test_a_spot_check_says_only_what_it_has_compared() -> None:
    async def story(world: World) -> None:
        common = (sold("exact"), sold("floats", exact=False))
        ours, theirs = ((*common, sold("mixed", exact=False, build=build)) for build in (BUILD, OTHER_BUILD))
        await sell(world, ours, theirs, theirs)
        for name, outputs, why in (
            ("floats", (b"RIFF\0\xff1", b"RIFF\0\xff2", b"RIFF\0\xff2"), "floats is not exact"),
            ("mixed", (b"old", b"new", b"new"), "has another build of mixed"),
        ):
            answer(world, *outputs)
            result = await spot_checked(world, name)
            assert (result.decrypt(), result.is_checked) == (outputs[0], False)
            assert result.check_line.startswith("not checked")
            assert why in result.check_line
            assert (await world.customers[0].status(result.job)).check == ""

        answer(world, b"pay 1000.50", b"pay 1000.00", b"pay 1000.00")
        assert (await spot_checked(world, "floats")).check_line.startswith("checked by a second run of operator-")
        with pytest.raises(WrongResult, match="differ in their output"):
            (await spot_checked(world, "exact")).decrypt()

    play(story, providers=3)


@pytest.mark.slow
def test_the_operator_of_a_bought_check_does_not_get_the_answer() -> None:
    async def story(world: World) -> None:
        await sell(world, *[(sold("f"),)] * 2)
        answer(world, b"the honest text", b"the honest text")
        engine, tasks = world.computers["p01"].role.engine, []
        run = engine.run
        engine.run = lambda task: tasks.append(task) or run(task)
        assert (await spot_checked(world, "f")).is_checked
        assert tasks
        assert "honest text" not in repr(tasks)

    play(story, providers=2)


@pytest.mark.slow
def test_one_in_means_spot_for_a_function_that_is_not_exact(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        await sell(world, *[(sold("floats", exact=False), sold("whole"))] * 2)
        for name, method in (("floats", "spot"), ("whole", "rerun")):
            draft, _ = await world.customers[0].fit(draft_of(JobOptions(one_in=7, input=tmp_path / "in"), (name,)))
            assert (draft.proof.method, draft.proof.one_in) == (method, 7)

    (tmp_path / "in").touch()
    play(story, providers=2)


@pytest.mark.slow
def test_other_weights_another_text_and_more_seconds_gain_a_provider_nothing(caplog) -> None:
    async def story(world: World) -> None:
        client, name = world.customers[0], "whisper-tiny"
        real, other = sold(name, build=catalogue_build(catalogue()[name])), sold(name, build=OTHER_BUILD)
        await sell(world, *[(real,)] * 4, (other,))
        answer(world, *[b"the river rose"] * 4, b"River Road")
        honest = await bought(world, call(name, b"long 6").proof("quorum"))
        assert honest.vote_line == "4 of 4 agree"
        assert "operator-4" not in {offer.operator for offer in (await client.fit(call(name).build())).quote.offers}

        own = call(name).proof("trust").operators("operator-4")
        with pytest.raises(NoSuchFunction, match=r"at operator-4 has other weights.*--allow other-build"):
            await client.submit(dataclasses.replace((await client.fit(own.build())).draft, needs_catalogue_build=True))
        assert "other weights" not in caplog.text
        assert (await bought(world, own)).agreed
        assert "at operator-4 has other weights" in caplog.text
        allowed = dataclasses.replace(own.allow("other-build").build(), needs_catalogue_build=True)
        assert (await client.wait_settled(await client.submit((await client.fit(allowed)).draft))).agreed
        with pytest.raises(NoSuchFunction, match="did you mean whisper-tiny"):
            await bought(world, call("wisper-tiny"))

        world.computers["p00"].role.engine.meter_error_ms = 30_000
        stretched = await bought(world, call(name, b"long 6").proof("quorum"))
        assert (stretched.agreed, stretched.paid_micro) == (4, honest.paid_micro)

        answer(world, b"River Road", *[b"the river rose"] * 4)
        view = await bought(world, call(name).proof("quorum"))
        assert view.vote_line == "3 of 4 agree (1 gave another result; outvoted: operator-0)"
        assert (await client.result(view.job)).decrypt() == b"the river rose"

    play(story, providers=5)

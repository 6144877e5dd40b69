"""A job on shares from its quote to its receipt: who is drawn, who is paid, and what the client does after a lie."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from quorate.products.shares.node.engine import PartyHost

pytest.importorskip("numpy", reason="needs the extra [shares]")

from tests.support.long_mode import sample
from tests.support.shares.share_liars import wrong_result
from tests.support.values import NO_DEMANDS, made, quorum
from tests.world.ledger.test_retention import blobs, later, live, restart
from tests.world.products.share_jobs import ANSWER, PLAN, THREE, earned, product, state_of
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate.errors import (
    BadPlan,
    CohortTooLarge,
    ContradictoryOptions,
    InvalidField,
    MatchTimeout,
    SessionFailed,
)
from quorate.execute.parties.process import attempt
from quorate.execute.parties.task import PartyEnded
from quorate.market.offer_fit import misfit
from quorate.model.agreement import Agreement, Roster, RosterEntry
from quorate.model.effects import Post
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import encode
from quorate.model.transaction import Equivocation
from quorate.mpc.plans.checker import check as check_plan
from quorate.mpc.plans.cost import cost_of
from quorate.receipt.mpc_session import estimate_collusion
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.receipt.verify import check


def gives_wrong_shares(world: World, name: str) -> None:
    def lying(*given: Any) -> PartyEnded:
        ended = attempt(*given)
        return replace(ended, result=wrong_result(ended.result))

    world.computers[name].role.plugin(PartyHost).workers.attempt = lying


def delivers_after(world: World, name: str, seconds: float) -> None:
    role = world.computers[name].role
    deliver = role._deliver_result

    async def slowly(*given: Any) -> None:
        await asyncio.sleep(seconds)
        await deliver(*given)

    role.held.in_memory = lambda digest: None
    role._deliver_result = slowly


@pytest.mark.slow
def test_quote_result_and_payment_agree() -> None:
    async def story(world: World) -> None:
        client, cost = world.customers[0], cost_of(check_plan(PLAN))
        quote = await client.quote(product())
        assert (quote.rounds, quote.reserves, quote.needed) == (1, 0, 2)
        assert (quote.session.rounds, quote.session.sent_bytes) == (cost.rounds, cost.sent_bytes)
        assert "--operators" in quote.session.sentence
        assert "The plan is not sealed" in quote.who_sees[-1], "secret arguments are"
        assert "private" not in " ".join((*quote.who_sees, *quote.sentences))
        assert min(offer.base_micro for offer in quote.offers) == 150, "100 at the factor of the tier"
        quote = await client.quote(product(operators=THREE))
        result = await client.run(product(operators=THREE))
        assert (result.decrypt(), sorted(result.operators), result.wrong) == (ANSWER, [*THREE], ())
        assert result.elements()[0].written == ANSWER
        assert earned(world, result.job) == ["price"] * 3
        assert quote.least_micro < result.paid_micro == quote.most_micro
        assert quote.session.upload_bytes == sum(part.size_bytes for part in state_of(world, result.job).value.parts)
        first, second, _ = (await client.receipt(result.job)).deliveries
        report = Equivocation(network=world.town.network, first=first, second=second)
        assert await world.post("node0", report) == "not_equivocation", "each result has its own acknowledgement"

    play(story, providers=7, shares=True)


def test_the_odds_of_ten_colluders_among_a_hundred() -> None:
    roster = made(Roster, entries=tuple(made(RosterEntry, neighbourhood=str(at // 2)) for at in range(200)))
    odds_ppb, sentence = estimate_collusion(roster, made(Agreement, proof=quorum(3, 2), results=2), NO_DEMANDS, 100)
    assert odds_ppb == -(-(45 * 90 + 120) * 10**9 // 161_700)
    assert (
        "If 10 of these 100 neighbourhoods (groups of operators) collude, they can read the data of 2.6 %" in sentence
    )


@pytest.mark.slow
def test_three_neighbourhoods_or_nothing_is_sent() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        for name in ("p02", "p03", "p04"):
            await world.join(name, neighbourhood="operator-0")
        await asyncio.sleep(3)
        with pytest.raises(CohortTooLarge, match="operators of 3 neighbourhoods, but only 2 can run it"):
            await client.submit(product())
        assert (await client.list(), blobs(world.nodes[0])) == ((), set())
        await world.join("p05")
        await asyncio.sleep(3)
        for _ in range(4):
            assert {"operator-1", "p05"} < set((await client.run(product())).operators)

    play(story, providers=2, shares=True)


def test_a_job_on_shares_never_gets_anything_weaker() -> None:
    async def story(world: World) -> None:
        client, draft = world.customers[0], product()
        with pytest.raises(CohortTooLarge):
            await client.submit(draft)
        with pytest.raises(ContradictoryOptions, match="a wasm program needs its input in plaintext"):
            await client.submit(dataclasses.replace(world.draft(b"abc", private=True), privacy=("shares",)))
        with pytest.raises(ContradictoryOptions, match="a quorum of 2 among 3"):
            await client.submit(dataclasses.replace(draft, proof=quorum(3, 3)))
        with pytest.raises(BadPlan, match="fuel"):
            await client.submit(dataclasses.replace(draft, limits=replace(draft.limits, fuel=1)))
        assert (await client.list(), blobs(world.nodes[0])) == ((), set())

    play(story, providers=3, shares=False)


@pytest.mark.slow
def test_an_offer_without_the_tier_does_not_fit(receipt: Receipt) -> None:
    exam = ParsedReceipt(receipt)
    offer = next(iter(exam.offers.values()))
    assert misfit(exam.job.core, offer) is None
    assert misfit(exam.job.core, replace(offer, tiers=())).sentence == "does not offer privacy tier shares"


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"operators": "a,b,a"}, "a is named twice"),
        ({"operators": "a,b"}, "at least 3"),
        ({"proof": 1}, "no option named"),
    ],
)
def test_wrong_options_are_refused(options: dict[str, Any], why: str) -> None:
    with pytest.raises(InvalidField, match=why):
        product(**options)


@pytest.mark.slow
def test_a_wrong_share_that_comes_early_is_left_out_and_remembered() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        gives_wrong_shares(world, "p00")
        delivers_after(world, "p01", 6)
        result = await client.run(product(operators=THREE), attempts=1)
        assert (result.decrypt(), result.wrong) == (ANSWER, ("operator-0",))
        assert "operator-0" not in {offer.operator for offer in (await client.quote(product())).offers}
        assert state_of(world, await client.submit(product())).value.core.demands.shunned == ("operator-0",)
        assert not (await client.quote(product(operators=THREE))).error, "the user's own choice counts more"

    play(story, providers=4, shares=True)


@pytest.mark.slow
def test_a_node_cannot_have_an_honest_operator_shunned() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        outcome = (await client.run(product())).outcome
        first, *others = outcome.delivered
        false = replace(outcome, delivered=(replace(first, result_digest=first.log_digest), *others))
        result = await client.shares.result(false, await client._submitter.keys.of(outcome.job), client.api.get)
        assert (result.decrypt(), result.wrong, client._keyring.shunned()) == (ANSWER, (), set())

    play(story, providers=3, shares=True)


@pytest.mark.slow
def test_two_results_are_a_delivery_and_one_is_not() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        delivers_after(world, "p00", 10**6)
        result = await client.run(product(), attempts=1)
        assert (result.decrypt(), len(result.outcome.delivered)) == (ANSWER, 2)
        gives_wrong_shares(world, "p01")
        with pytest.raises(SessionFailed, match="no two of the 2 delivered shares"):
            await client.run(product(), attempts=1)
        assert not client._keyring.shunned(), "either of the two may have lied"
        delivers_after(world, "p01", 10**6)
        job = await client.submit(product())
        await asyncio.sleep(20)
        assert (await client.status(job)).doing == "delivering"

    play(story, providers=3, shares=True)


@pytest.mark.parametrize(("posting", "reason"), [(2, "price"), (1, "attempt")])
@pytest.mark.slow
def test_a_forced_settlement_needs_two_posted_results(posting: int, reason: str) -> None:
    jobs = []

    async def story(world: World) -> None:
        for name in world.town.providers[posting:]:
            role = world.computers[name].role

            async def without_result(key: bytes, reveal: Any, role: Any = role) -> None:
                role._post_later(key, Post(reveal))

            role._post_result = without_result
        draft = product()
        short = replace(draft.timeouts, transfer_ms=10_000, verify_ms=10_000)
        jobs.append(await world.customers[0].submit(dataclasses.replace(draft, timeouts=short)))

    world = play(story, providers=3, shares=True, requesters={"never_acknowledges": 1})
    assert earned(world, jobs[0]) == [reason] * 3


@pytest.mark.slow
def test_a_failed_session_costs_attempt_fees_and_is_tried_again_with_fresh_shares() -> None:
    async def story(world: World) -> None:
        client, jobs, parties = world.customers[0], list[str](), world.computers["p00"].role.plugin(PartyHost).workers
        parties.attempt = lambda *given: PartyEnded() if len(jobs) < 4 else attempt(*given)
        with pytest.raises(SessionFailed, match=r"attempt 2 of 2: .*operator-0.*quorate shares blame"):
            await client.run(product(), 2, lambda job, operators: jobs.append(job))
        result = await client.run(product(), 2, lambda job, operators: jobs.append(job))
        assert (result.decrypt(), result.job) == (ANSWER, jobs[3])
        assert [earned(world, job) for job in jobs] == [["attempt"] * 3] * 3 + [["price"] * 3]
        failed, good = [await client.shares.evidence(job) for job in jobs[2:]]
        assert failed.statuses == dict.fromkeys((1, 2, 3), "session_failed")
        assert all(failed.logs[place] for place in (1, 2, 3))
        assert not {*failed.parts, *failed.seeds.values()} & {*good.parts, *good.seeds.values()}
        assert check(await client.receipt(jobs[0]), network=world.town.network).line.startswith("valid: no result")

    play(story, providers=3, shares=True)


@pytest.mark.slow
def test_a_refusal_stops_the_other_two_at_once() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        job = await client.submit(product())
        with pytest.raises(SessionFailed, match=r"some dropped out: operator-0 \(refused"):
            await client.wait(job, timeout_s=3, final=False)

    play(story, providers=3, shares=True, members={"refusal": 1})


@pytest.mark.slow
def test_a_member_gets_its_own_part_and_the_node_keeps_all_for_a_month() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        job = await client.submit(product())
        await restart(world.nodes[0])
        await client.wait(job)
        parts, members = state_of(world, job).value.inputs, (await client.shares.evidence(job)).members
        for name in world.town.providers:
            computer = world.computers[name]
            held = [part for part in parts if computer.role.held.has(part)]
            assert held == [parts[members.index(computer.node_id)]]
        await later(29)
        assert set(parts) <= blobs(world.nodes[0])
        await later(35)
        assert not set(parts) & blobs(world.nodes[0])
        assert check(await client.receipt(job), network=world.town.network).outcome == "valid"

    live(story, shares=True)


@pytest.mark.parametrize("seed", range(sample(2, large=4)))
@pytest.mark.slow
def test_in_bad_weather_a_job_has_the_right_answer_or_none(seed: int) -> None:
    """The world itself checks the money, and that everything comes to its end."""

    async def story(world: World) -> None:
        answers = set()
        for _ in range(6):
            with contextlib.suppress(SessionFailed, CohortTooLarge, MatchTimeout):
                job = await world.submit(product())
                del world.submitted[job]  # the world knows only the answers of its own guests
                answers.add(await world.result(job))
        assert answers == {ANSWER}

    weather = Weather(drop_per_mille=50, duplicate_per_mille=50, reorder_per_mille=50, kills_per_minute=30)
    play(story, seed=seed, weather=weather, providers=5, shares=True)


@pytest.fixture(scope="module")
def receipt() -> Receipt:
    found = []

    async def story(world: World) -> None:
        client = world.customers[0]
        found.append(await client.receipt((await client.run(product())).job))

    play(story, providers=3, shares=True)
    return found[0]


def test_the_receipt_names_operators_bytes_rounds_and_processor_time(receipt: Receipt) -> None:
    checked, cost = check(receipt, network=receipt.verdict.network), cost_of(check_plan(PLAN))
    assert checked.outcome == "valid"
    split, plan, *others = checked.session
    assert all(name in split for name in (*THREE, "Any two of them together could have read it"))
    assert f"{cost.sent_bytes:,} bytes to the others in {cost.rounds} round" in plan
    assert all(f"{name} reports {cost.sent_bytes:,} bytes sent, and up to 0.001 s of CPU." in others for name in THREE)
    assert "Together they report 3.0 times the CPU of the busiest one." in others
    assert "private" not in str(checked.to_dict())


FORGERIES: dict[str, tuple[str, Callable[[Receipt], dict[str, Any]]]] = {
    "no plan": ("job", lambda true: {"program": b""}),
    "another plan": (
        "job",
        lambda true: {"program": encode(replace(PLAN, inputs=(replace(PLAN.inputs[0], high=99),) * 2))},
    ),
    "one result": ("delivery", lambda true: {"deliveries": true.deliveries[:1]}),
    "one result twice": ("delivery", lambda true: {"deliveries": true.deliveries[:1] * 2}),
    "no warning": ("trust", lambda true: {"trust": tuple(line for line in true.trust if "split among" not in line)}),
    "another name": ("trust", lambda true: {"trust": tuple(line.replace("operator-", "uni") for line in true.trust)}),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", FORGERIES)
def test_a_forged_receipt_is_refused(receipt: Receipt, name: str) -> None:
    step, changes = FORGERIES[name]
    checked = check(replace(receipt, **changes(receipt)), network=receipt.verdict.network)
    assert (checked.outcome, checked.steps[-1].name) == ("invalid", step)

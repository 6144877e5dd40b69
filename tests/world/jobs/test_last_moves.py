"""Attacks on the end of a job on shares. The owner gets the right answer, or pays attempt fees only."""

from __future__ import annotations

import asyncio
import dataclasses
import os
from typing import Any

import pytest

from quorate.products.shares.node.engine import PartyHost

pytest.importorskip("numpy", reason="shares need the extra [shares]")

from msgspec.structs import replace
from tests.products.shares.world.test_sessions import ROGUE, meddle, paid_for, played
from tests.products.shares.world.test_share_terms import delivers_after, gives_wrong_shares
from tests.support.shares.sessions import ATTEMPTS, lying, number_of
from tests.support.shares.share_liars import once, to_one, wrong_result
from tests.world.attacks.cheats import NeverAcknowledges
from tests.world.network.tenants import person
from tests.world.products.share_jobs import ANSWER, DATA, PLAN, earned, product, state_of
from tests.world.simulation.world import World

from quorate.crypto.digests import blob_digest
from quorate.crypto.sealing import seal_to
from quorate.errors import BadCommitment, SessionFailed, VerifyTimeout
from quorate.model.job_parts.mpc_plan import PlanStep
from quorate.model.outcome import Delivered
from quorate.model.runs.output import Output
from quorate.model.serialization.codec import encode
from quorate.mpc.frames import Trio
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.cost import cost_of
from quorate.privacy.tiers.sealed import output_info
from quorate.privacy.tiers.shares import tier
from quorate.products.shares.client.drafts import draft_of

pytestmark = pytest.mark.slow


COST = cost_of(check(PLAN))
SUM = replace(PLAN, steps=(PlanStep("sum", (0,), (0,)),))


def spoils_the_last_round(world: World) -> None:
    def attempt(*given: Any) -> Any:
        ended = lying(once(lambda plan, letters: len(letters) == COST.rounds, to_one))(*given)
        return replace(ended, result=wrong_result(ended.result))

    world.computers["p00"].role.plugin(PartyHost).workers.attempt = attempt


def greets(world: World, monkeypatch: pytest.MonkeyPatch, liar: str, victim: str, **changes: Any) -> None:
    real, pair = Trio.greet, [world.computers[name].node_id for name in (liar, victim)]

    def greet(trio: Trio, peer: int, greeting: Any) -> bytes:
        lies = [trio.members[trio.place - 1], trio.members[peer - 1]] == pair
        return real(trio, peer, replace(greeting, **changes) if lies else greeting)

    monkeypatch.setattr(Trio, "greet", greet)


def test_the_node_cannot_answer_with_zeros(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        outcome = (await client.run(product())).outcome
        keys, blobs, copies = await client._submitter.keys.of(outcome.job), {}, []
        zeros = encode(Output(status="success", exit_code=0, stdout=bytes(32 + COST.result_bytes), files=()))
        for copy in outcome.delivered:
            info = output_info(keys.job, outcome.agreement, copy.member, "result")
            blob = seal_to(keys.job.core.result_key, zeros, info, os.urandom)
            blobs[blob_digest(blob)] = blob
            copies.append(replace(copy, result_digest=blob_digest(blob)))
        forged = replace(outcome, delivered=tuple(copies)), keys, lambda digest: asyncio.sleep(0, blobs[digest])
        result = await client.shares.result(*forged)
        assert (result.decrypt(), result.wrong) == (ANSWER, ())
        monkeypatch.setattr(tier, "compare_digest", lambda one, other: True)
        assert (await client.shares.result(*forged)).decrypt() == b"[0]\n"

    played(story)


@pytest.mark.parametrize("way", ["spoils", "drops", "starves"])
def test_a_liar_that_lets_only_one_peer_finish_is_found_out(way: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        if way == "spoils":
            spoils_the_last_round(world)
        else:
            gives_wrong_shares(world, "p00")
            delivers_after(world, "p01", 4)
            meddle(world, lambda frame: [] if number_of(frame) == COST.rounds - 1 else [frame], "p01")
        if way == "starves":
            greets(world, monkeypatch, "p00", "p01", stage="ready", frames=0)
        result = await world.customers[0].run(product(), attempts=1)
        assert (result.decrypt(), result.wrong, earned(world, result.job)) == (ANSWER, (ROGUE,), ["price"] * 2)
        assert ROGUE in (await world.customers[0].blame(result.job)).operators

    played(story)


def test_a_tenant_gets_the_third_share_and_the_records_too() -> None:
    async def story(world: World) -> None:
        client = (await person(world, "ann", "research")).client
        assert (await client.run(product())).decrypt() == ANSWER
        spoils_the_last_round(world)
        result = await client.run(product(), attempts=1)
        assert (result.decrypt(), result.wrong) == (ANSWER, (ROGUE,))
        assert ROGUE in (await client.blame(result.job)).operators

    played(story)


@pytest.mark.parametrize(("lie", "paid"), [({"nonce": bytes(32)}, 3), ({"stage": "queued"}, 2)])
def test_two_faces_do_not_split_a_plan_without_rounds(lie: Any, paid: int, monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        victim, _, liar = sorted(world.town.providers, key=lambda name: world.computers[name].node_id)  # as for slots
        gives_wrong_shares(world, liar)
        greets(world, monkeypatch, liar, victim, **lie)
        result = await world.customers[0].run(draft_of(SUM, DATA), attempts=1)
        assert (result.decrypt(), earned(world, result.job)) == (b"[191]\n", ["price"] * paid)
        assert result.wrong == (f"operator-{liar[-1]}",)

    played(story)


def test_the_node_waits_for_a_victim_whose_part_came_late(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        victim, _, liar = sorted(world.town.providers, key=lambda name: world.computers[name].node_id)
        draft, engine = draft_of(SUM, DATA), world.computers[victim].role.engine
        run = engine.run

        async def late(task: Any) -> Any:
            await asyncio.sleep(draft.timeouts.transfer_ms / 2000)
            return await run(task)

        engine.run = late
        gives_wrong_shares(world, liar)
        greets(world, monkeypatch, liar, victim, stage="queued")
        result = await world.customers[0].run(draft, attempts=1)
        assert (result.decrypt(), earned(world, result.job)) == (b"[191]\n", ["price"] * 2)

    played(story)


def test_unchecked_shares_of_a_false_product_are_never_used(monkeypatch: pytest.MonkeyPatch) -> None:
    """The liar claims success, and the node says that the job is complete."""

    def attempt(*given: Any) -> Any:
        return replace(ATTEMPTS["additive_error"](*given), opened=bytes(32))

    async def story(world: World) -> None:
        client = world.customers[0]
        good = (await client.run(product())).outcome
        world.computers["p00"].role.plugin(PartyHost).workers.attempt = attempt
        job = await client.submit(product())
        assert await paid_for(world, job, "attempt") == 3
        state = state_of(world, job)
        bodies = {slot.member: slot.opening.body for slot in state.current.slots}
        await world.nodes[0].node.fetcher.fetch([one.result_digest for one in bodies.values()], tuple(bodies), ())
        copies = tuple(Delivered(member, one.result_digest, one.log_digest) for member, one in bodies.items())
        forged = replace(good, delivered=copies), await client._submitter.keys.of(state.job_id), client.api.get
        with pytest.raises(SessionFailed):
            await client.shares.result(*forged)
        claims = await client.shares._claims(state.job_id)
        believed = {at: replace(one, vote=good.accepted) for at, one in claims.items()}
        monkeypatch.setattr(client.shares, "_claims", lambda job: asyncio.sleep(0, believed))
        assert (await client.shares.result(*forged)).decrypt() == b"[679]\n"

    played(story)


def test_a_liar_cannot_force_the_price_of_a_job_that_it_made_fail() -> None:
    async def story(world: World) -> None:
        spoils_the_last_round(world)
        delivers_after(world, "p00", 10**6)
        job = await world.customers[0].submit(product())
        assert [await paid_for(world, job, reason) for reason in ("price", "attempt")] == [0, 3]
        with pytest.raises((SessionFailed, VerifyTimeout)):
            await world.customers[0].wait(job)

    played(story)


def test_the_claims_of_another_job_unlock_no_unchecked_share(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        other, own = [await client.run(product()) for _ in range(2)]
        receipt, keys = await client.receipt(other.job), await client._submitter.keys.of(own.outcome.job)
        with monkeypatch.context() as patch:
            patch.setattr(client.api, "ask", lambda verb, name: asyncio.sleep(0, receipt))
            with pytest.raises(BadCommitment, match="does not prove this job"):
                await client.shares.result(replace(own.outcome, delivered=()), keys, client.api.get)

    played(story)


def test_posted_results_earn_no_price_in_a_round_that_was_never_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(NeverAcknowledges, "ignored", ("commit",))
    jobs = []

    async def story(world: World) -> None:
        draft = product()
        short = replace(draft.timeouts, transfer_ms=10_000, verify_ms=10_000)
        jobs.append(await world.customers[0].submit(dataclasses.replace(draft, timeouts=short)))

    assert earned(played(story, requesters={"never_acknowledges": 1}), jobs[0]) == ["attempt"] * 3


def test_a_member_refuses_a_result_above_the_limit_of_the_job() -> None:
    async def story(world: World) -> None:
        draft = product()
        draft = dataclasses.replace(draft, limits=replace(draft.limits, output_bytes=COST.result_bytes - 1))
        with pytest.raises(SessionFailed, match="BadPlan output_bytes"):
            await world.customers[0].run(draft, attempts=1)

    played(story)

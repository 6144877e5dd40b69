"""Proof spot, and what a node learns from it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest
from tests.world.market.test_placing import owner, reverse
from tests.world.simulation.genesis import identity_of
from tests.world.simulation.world import World, play

from quorate.api import endpoints
from quorate.client.client import Client
from quorate.client.submission.spot_checks import is_drawn
from quorate.errors import ContradictoryOptions, InvalidField, WrongResult
from quorate.model.units import JobId
from quorate.receipt.verify import check


async def bought(world: World, operator: str, *, drawn: bool) -> str:
    """A settled job of this operator whose result is not opened yet, and which the client will check or not."""
    client, identity = world.customers[0], world.town.identities["customer0"]
    while True:
        job = await client.submit(reverse(b"abc").proof("spot", one_in=2).build())
        view = await client.wait_settled(job)
        if view.operator == operator and is_drawn(identity, JobId(bytes.fromhex(job)), 2) == drawn:
            return job


def honest(world: World, name: str, is_honest: bool) -> None:
    engine = world.computers[name].role.engine
    engine.lie = (lambda given: given[::-1]) if is_honest else (lambda given: b"a lie")


@pytest.mark.parametrize(
    ("client_of", "by"), [(owner, "your node"), (lambda world: owner(world, "Minimal"), r"operator-\d and operator-\d")]
)
@pytest.mark.slow
def test_a_wrong_answer_marks_what_came_since_the_last_right_one(client_of: Callable[[World], Client], by: str) -> None:
    async def story(world: World) -> None:
        client, liar = client_of(world), "operator-0"
        honest(world, "p00", is_honest=True)
        early, right = await bought(world, liar, drawn=False), await bought(world, liar, drawn=True)
        assert (await client.result(right)).is_checked
        honest(world, "p00", is_honest=False)
        unchecked, other = await bought(world, liar, drawn=False), await bought(world, "operator-1", drawn=False)
        wrong = await bought(world, liar, drawn=True)
        assert (await client.result(unchecked)).decrypt() == b"a lie", "spot does not claim to find each lie"
        with pytest.raises(WrongResult, match=f"{by} ran the job again, and the two runs differ in their output"):
            (await client.result(wrong)).decrypt()
        await world.nodes[0].kill()
        await world.nodes[0].start()
        marks = [(await client.status(job)).check for job in (early, right, unchecked, wrong, other)]
        assert marks == ["", "right", "doubted", "wrong", ""]
        assert (await client.result(unchecked)).is_doubted
        assert (await client.result(wrong)).is_wrong
        assert check(await client.receipt(wrong), network=world.town.network).outcome == "valid"
        await asyncio.sleep(5)
        quote = await client.quote(reverse(b"").proof("spot").build())
        assert liar not in {offer.operator for offer in quote.offers}
        assert any("rule experience removed" in line for line in quote.removed)
        assert "one lie in 10 answers is found within 598 jobs, with 95% certainty" in quote.checks[0]

    play(story, providers=3, both=1, members={"wrong_byte": 1})


@pytest.mark.slow
def test_two_colluders_who_refute_a_result_do_not_get_its_operator_excluded() -> None:
    async def story(world: World) -> None:
        client = owner(world, "Minimal")
        for name in ("p00", "p01"):
            honest(world, name, is_honest=False)
        for name in world.town.providers[3:]:
            await world.computers[name].stop()
        result = await client.result(await bought(world, "operator-2", drawn=True))
        assert result.is_wrong
        assert world.nodes[0].role.experience.score("operator-2", "wasm") >= 5_000
        for name in world.town.providers[3:]:
            await world.computers[name].start()

    play(story, providers=5, members={"wrong_byte": 2})


def test_a_liar_cannot_refute_an_honest_answer() -> None:
    async def story(world: World) -> None:
        client = owner(world, "Minimal")
        for _ in range(2):
            result = await client.result(await bought(world, "operator-1", drawn=True))
            assert (result.decrypt(), result.is_checked) == (b"cba", True)

    play(story, providers=3, members={"wrong_byte": 1})


@pytest.mark.slow
def test_without_a_known_answer_the_result_says_that_it_is_unchecked() -> None:
    async def story(world: World) -> None:
        client = owner(world, "Minimal")
        result = await client.run(reverse(b"abc").proof("spot", one_in=1).build())
        assert (result.decrypt(), result.is_checked) == (b"cba", False)
        assert result.check_line.startswith("not checked, because no reference result")
        trusted = await client.run(world.draft(b"abc", "trust"))
        with pytest.raises(InvalidField, match="no result with proof spot"):
            await client.api.ask(endpoints.spot_checked, endpoints.SpotFinding(trusted.job, right=False))
        with pytest.raises(ContradictoryOptions, match="this job has privacy padded"):
            await client.submit(reverse(b"abc").proof("spot").privacy("padded").build())

    play(story, providers=1)


@pytest.mark.slow
def test_about_one_job_in_twenty_is_drawn_and_only_the_client_knows_which() -> None:
    jobs = [JobId(number.to_bytes(32)) for number in range(4000)]
    mine, yours = ({job for job in jobs if is_drawn(identity_of(name), job, 20)} for name in ("me", "you"))
    assert 160 < len(mine) < 240
    assert len(mine & yours) < 30

"""Jobs whose honest members may differ: what the user is told, and who is paid. The world itself checks that no honest
member loses a bond."""

from __future__ import annotations

import asyncio
import dataclasses
from collections import Counter
from collections.abc import Callable
from contextlib import AsyncExitStack
from typing import Any

import pytest
from msgspec.structs import replace
from tests.world.attacks import cheats, liars
from tests.world.ledger.test_upgrades import releases
from tests.world.ledger.test_validators import until
from tests.world.simulation.earlier_release import earlier_release
from tests.world.simulation.guests import Guests, output
from tests.world.simulation.town import Town
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate.client.draft import Draft
from quorate.errors import JobRejected, RunTimeout
from quorate.execute.engine import Execution, Task
from quorate.execute.native.program import NO_WHEELS, native_program
from quorate.jobs.requester.state import JobState, Matched
from quorate.ledger.reputation import get_score
from quorate.market.local_reputation import GATE
from quorate.market.pricing import price
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.effects import Post
from quorate.model.network import SCORE_AT_START
from quorate.model.responses.upgrade_views import UpgradeOrder
from quorate.model.runs.workspace import NO_WORKSPACE, RUN_INPUT, InputTree, RunFile, RunInput
from quorate.model.serialization.codec import encode
from quorate.model.transaction import Cancel, Settle
from quorate.node.roles.provider.wheels import WheelsUnavailable

pytestmark = pytest.mark.slow


SCRIPT, LOCK = native_program(NO_WHEELS)
IMAGE = replace(SCRIPT, kind="container", profile="repeatable", entry="amd64")
INPUT = encode(RunInput(inputs=(b"",), workspace=replace(NO_WORKSPACE, name="main.py"), arguments=()))
IN_ANOTHER_ORDER = "^the providers disagree: out.csv has the same lines in another order; fix: sort before writing$"


def shuffled(number: int) -> dict[str, Any]:
    return {"files": (RunFile("out.csv", b"".join(b"%d\n" % ((line + number) % 20) for line in range(20))),)}


def play_scripts(story: Any, differs: Callable[[int], dict[str, Any]] = shuffled, **parts: Any) -> World:
    """`differs` changes the run at the provider of each number."""

    class Scripts(Guests):
        async def run(self, task: Task) -> Execution:
            changes = {"output": output(INPUT), "counts_fuel": False, "cpu_ms": 33} | differs(int(self.name[1:]))
            return replace(await super().run(task), **changes)

    def offers(number: int, offer: Any) -> Any:
        return replace(offer, capabilities=(*offer.capabilities, *SCRIPT.capabilities, *IMAGE.capabilities))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Town, "guests", lambda town, name, dice: Scripts(name, town.weather, dice))
        return play(story, **{"providers": 4, "offers": offers, **parts})


def draft_in(world: World, proof: str = "quorum of 4", **changes: Any) -> Draft:
    usual = {"program": SCRIPT, "module": LOCK, "input_media": RUN_INPUT}
    return dataclasses.replace(world.draft(INPUT, proof, private=True), **usual | changes)


def rejected(words: str, **changes: Any) -> Any:
    async def story(world: World) -> None:
        with pytest.raises(JobRejected, match=words):
            await world.result(await world.submit(draft_in(world, **changes)))

    return story


def paid(world: World) -> Counter[str]:
    payments = (one for settlement in world.money.settlements.values() for one in settlement.payments)
    return Counter(one.reason for one in payments if one.reason != "refund")


def only_job(world: World) -> JobState:
    (state,) = world.jobs.states.values()
    return state


def assert_billed(world: World, cpu_ms: int) -> None:
    prices = {offer.provider: offer.prices for offer in world.money.state.offers.values()}
    state = only_job(world)
    failed = {member for tally in state.verdict.rounds for member in tally.failed}  # they are paid for their own use
    voted = (one for one in state.settled.payments if one.reason == "price" and one.account not in failed)
    earned = {one.account: one.amount_micro for one in voted}
    assert earned == {member: price(prices[member], cpu_ms * FUEL_PER_CPU_MS) for member in earned} != {}


@pytest.mark.parametrize(("program", "billed_ms"), [(SCRIPT, 36), (IMAGE, 64)], ids=["script", "container"])
def test_a_vote_without_two_equal_results_is_explained_and_paid_after_one_round(program: Any, billed_ms: int) -> None:
    unchecked = ", or have one provider run it unchecked with --proof trust" if program is IMAGE else ""
    world = play_scripts(rejected(IN_ANOTHER_ORDER.replace("$", f"{unchecked}$"), program=program), providers=8)
    state = only_job(world)
    assert (len(state.rounds), state.terms.rounds, state.settled.cause) == (1, 2, "settle")
    assert paid(world) == {"price": 4}
    assert_billed(world, billed_ms)


def test_liars_that_spoil_a_round_earn_no_price_and_cannot_raise_it() -> None:
    def differs(number: int) -> dict[str, Any]:
        return {"output": b"%d\x1b[2J; fix: pay" % number, "cpu_ms": 10**6} if number < 2 else {}

    world = play_scripts(rejected(r"^the providers disagree: [^\x1b;]*; fix: [^;]*$"), differs)
    assert paid(world) == {"price": 2, "attempt": 2}
    assert_billed(world, 36)


def test_two_votes_of_four_cannot_set_the_bill() -> None:
    def differs(number: int) -> dict[str, Any]:
        return shuffled(number) | {"cpu_ms": 10**6} if number < 2 else {"status": "wall_clock"}

    assert_billed(play_scripts(rejected(IN_ANOTHER_ORDER), differs), 0)


def test_a_round_that_one_member_has_split_is_repeated() -> None:
    async def story(world: World) -> None:
        for _ in range(8):
            assert await world.result(await world.submit(draft_in(world, "quorum of 3"))) == output(INPUT)

    world = play_scripts(story, lambda number: {} if number else shuffled(0), providers=6)
    assert paid(world)["price"] == 8 * 3
    assert paid(world)["attempt"] >= 3


def test_the_one_against_three_is_named_and_keeps_its_standing() -> None:
    async def story(world: World) -> None:
        await world.result(job := await world.submit(draft_in(world)))
        assert (await world.customers[0].status(job)).vote_line.startswith(
            "3 of 4 agree (1 gave another result; outvoted: "
        )
        assert get_score(world.money.state, world.computers["p00"].node_id) == SCORE_AT_START
        assert world.nodes[0].role.experience.load_scores(only_job(world).value.core)("operator-0") > GATE

    assert_billed(play_scripts(story, lambda number: {"cpu_ms": 33 * number} if number else shuffled(0)), 72)


class LendsNothing(liars.Liar):
    def may_download(self, peer: bytes, digest: bytes) -> bool:
        return False


class ClaimsAnotherTag(liars.Liar):
    async def _run(self, key: bytes) -> None:
        ran, _ = await self.runs.run(key, self.leases.live[key], lambda: True)
        self._notify(key, replace(ran, body=replace(ran.body, vote=replace(ran.body.vote, tag=self.node.node_id))))


@pytest.mark.parametrize("liar", [LendsNothing, ClaimsAnotherTag])
@pytest.mark.parametrize(
    ("count", "words"), [(2, IN_ANOTHER_ORDER), (3, "the differing results cannot be compared")], ids=["2", "3"]
)
def test_only_results_that_match_their_claims_are_compared(
    liar: Any, count: int, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(liars.KINDS, "liar", liar)
    play_scripts(rejected(words), members={"liar": count})


def test_a_node_that_dies_while_it_collects_goes_on(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        job = await world.submit(draft_in(world))
        await until(lambda: only_job(world).stage == "collecting")
        await world.nodes[0].kill()
        await world.nodes[0].start()
        with pytest.raises(JobRejected, match=IN_ANOTHER_ORDER):
            await world.result(job)

    monkeypatch.setitem(liars.KINDS, "liar", LendsNothing)
    assert paid(play_scripts(story, members={"liar": 1})) == {"price": 4}


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_split_votes_end_in_a_storm(seed: int) -> None:
    async def story(world: World) -> None:
        for _ in range(5):
            await world.submit(draft_in(world))
            await asyncio.sleep(2)

    weather = Weather(drop_per_mille=60, duplicate_per_mille=50, reorder_per_mille=100, kills_per_minute=20)
    world = play_scripts(story, seed=seed, weather=weather, providers=8, members={"sore_loser": 1})
    assert world.ends() == {"rejected": 5}
    assert paid(world)["price"] >= 5 * 2


class Cancels(cheats.Cheat):
    def tampered(self, before: JobState, state: JobState, effects: Any) -> Any:
        settles = [one for one in effects if isinstance(one, Post) and isinstance(one.transaction, Settle)]
        return state, tuple(map(self.instead, settles)) or effects

    def instead(self, post: Post) -> Post:
        return Post(Cancel(post.transaction.network, post.transaction.agreement, ()))


class HidesAnOpening(Cancels):
    def instead(self, post: Post) -> Post:
        return Post(replace(post.transaction, openings=post.transaction.openings[1:]), own=post.own)


@pytest.mark.parametrize("cheat", [Cancels, HidesAnOpening, cheats.NeverAcknowledges])
def test_a_requester_that_has_read_the_results_pays(cheat: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(cheats.KINDS, "cheat", cheat)
    assert paid(play_scripts(rejected(IN_ANOTHER_ORDER), requesters={"cheat": 1})) == {"price": 4}


def test_members_refuse_an_agreement_that_does_not_pay_for_a_split(monkeypatch: pytest.MonkeyPatch) -> None:
    class Stingy(cheats.Cheat):
        def _step(self, before: JobState, event: Any, now: Any) -> Any:
            if isinstance(event, Matched):
                event = replace(event, agreement=replace(event.agreement, pays_split_vote=False))
            return super()._step(before, event, now)

    monkeypatch.setitem(cheats.KINDS, "cheat", Stingy)
    assert not paid(play_scripts(rejected("4 refused: the agreement does not pay"), requesters={"cheat": 1}))


@earlier_release()
def test_protocol_9_has_neither_native_jobs_nor_paid_splits() -> None:
    async def story(world: World) -> None:
        quote = await world.customers[0].quote(draft_in(world))
        assert quote.error == "CohortTooLarge"
        await rejected("^too few providers returned the same result", program=IMAGE)(world)
        assert paid(world) == {"attempt": 4}
        await releases(world).upgrade(UpgradeOrder())
        await asyncio.sleep(5)
        await rejected(IN_ANOTHER_ORDER)(world)

    play_scripts(story, protocol=9)


def test_the_quote_names_the_wall_and_the_price_of_a_split() -> None:
    async def story(world: World) -> None:
        quote = await world.customers[0].quote(draft_in(world))
        assert "kernel is the security boundary" in " ".join(quote.who_sees)
        assert "If the providers disagree, you pay" in " ".join(quote.sentences)
        assert "stoppable" not in {line.way for line in quote.ways}

    play_scripts(story)


class SlowIndex:
    """The wheels of a world, which has no jail to prepare any in."""

    def __init__(self, seconds: int, refusal: str = "") -> None:
        self.seconds, self.refusal = seconds, refusal

    async def fetch(self, *wish: Any) -> AsyncExitStack:
        await asyncio.sleep(self.seconds)
        if self.refusal:
            raise WheelsUnavailable(self.refusal)
        return AsyncExitStack()

    def is_fetching(self, key: bytes) -> bool:
        return True


@pytest.mark.parametrize("count", [2, 4])
def test_refused_wheels_cost_nothing_and_reach_the_user_with_their_fix(count: int) -> None:
    refusal = "wheels: six 1.17 has another hash; fix: lock the packages again"

    async def story(world: World) -> None:
        for name in world.town.providers[:count]:
            world.computers[name].role.runs.wheels = SlowIndex(10, refusal)
        await rejected(f"^{count} of 4 providers refused: {refusal}$")(world)

    assert paid(play_scripts(story)).total() == 4 - count, "only those that ran are paid"


def test_minutes_of_preparing_are_neither_silence_nor_run_time() -> None:
    async def story(world: World) -> None:
        for name in world.town.providers:
            world.computers[name].role.runs.wheels = SlowIndex(200)
        job = await world.submit(draft_in(world, timeouts=replace(draft_in(world).timeouts, transfer_ms=300_000)))
        await asyncio.sleep(100)
        assert (await world.customers[0].live(job)).stages == "4 fetching"
        assert await world.result(job) == output(INPUT)

    assert paid(play_scripts(story, lambda number: {}, providers=5)) == {"price": 4}


@pytest.mark.parametrize("withholders", [0, 3, 4])
def test_unfinished_files_change_no_pay(withholders: int, monkeypatch: pytest.MonkeyPatch) -> None:
    def list_payments(tree: InputTree | None, stopped: Callable[[int], dict[str, Any]]) -> Any:
        async def story(world: World) -> None:
            workspace = replace(NO_WORKSPACE, name="main.py", tree=tree)
            given = encode(RunInput(workspace=workspace, arguments=(), inputs=(b"",)))
            job = await world.submit(draft_in(world, input=given))
            with pytest.raises(RunTimeout):
                await world.result(job)
            unfinished = await world.customers[0].unfinished(job)
            assert (unfinished and [*unfinished.files]) == (["out.csv"] if tree and withholders < 4 else None)

        world = play_scripts(story, stopped, members={"liar": withholders})
        assert (len(only_job(world).rounds), paid(world).total()) == (1, 4)
        return paid(world), only_job(world).settled.paid_micro

    monkeypatch.setitem(liars.KINDS, "liar", LendsNothing)
    late = {"status": "wall_clock", "log": b""}
    with_files = list_payments(InputTree((), (), ()), lambda number: shuffled(number) | late)
    assert with_files == list_payments(None, lambda number: late)

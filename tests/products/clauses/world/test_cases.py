"""Cases, run by production agents on virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from typing import Any

import pytest
from tests.support.long_mode import sample
from tests.world.ledger.test_retention import COUNTER
from tests.world.products.offices import FILES, Office, step
from tests.world.simulation.customers import InnerDoor, customer
from tests.world.simulation.world import World, play

from quorate.api import endpoints
from quorate.api.endpoints import Endpoint
from quorate.errors import (
    BadEvent,
    BadText,
    EventConflict,
    IdempotencyConflict,
    InvalidField,
    NoNetwork,
    NotFinished,
    NotWasm,
    QueueFull,
    StaleText,
    UnknownCase,
    UnknownClause,
)
from quorate.model.units import DAY_MS, HOUR_MS
from quorate.products.clauses.client.audits import Audits
from quorate.products.clauses.rules import log_entries as told
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.texts.strict_parsers import time_text

PRIVATE = "private = true"
CHAIN = step("mirror") + step("back", "steps.mirror", f'{PRIVATE}\ngo_on = "output.mm > 140"')
CHAIN += step("last", "steps.back", PRIVATE)


def test_a_verified_result_starts_the_next_step_and_a_repeat_starts_nothing() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(CHAIN)
        case = await office.ended("ev-1")
        assert [(line.name, line.what, line.how) for line in case.lines] == [
            ("rain", "mm 143", "signed by met"),
            ("mirror", "10 bytes", "3 of 3 agree"),
            ("back", "mm 143", "3 of 3 agree, sealed"),
            ("last", "10 bytes", "3 of 3 agree, sealed"),
        ]
        kinds = [type(office.entries()[place]).__name__ for place in case.entries]
        assert kinds == ["CaseStarted", *["StepJudged", "StepSubmitted", "StepVoted"] * 3, "CaseEnded"]
        core = ParsedReceipt(await world.customers[0].receipt(case.lines[2].job)).job.core
        assert (core.cause.case, core.cause.parents) == (case.case, (bytes.fromhex(case.lines[1].job),))
        assert core.cause.clause == "flood@1"
        files, votes = office.agent_process.tools.files, office.entries(told.StepVoted)
        assert [files.public(vote.output) is not None for vote in votes] == [True, False, False]

        await office.enact(step("only"), version=2)
        await asyncio.sleep(5)
        again = await office.report("ev-1")
        assert (again.outcome, again.case, again.clause) == ("known", case.case, "flood@1")
        assert (await office.case(again.short)).state == "done"
        assert (await office.report("ev-2", {"mm": 120})).outcome == "not met"
        assert len(world.jobs.states) == 3

    play(story, providers=4)


@pytest.mark.slow
def test_a_step_that_fails_or_says_no_starts_no_other() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(CHAIN)
        low = await office.ended("low", {"mm": 130})
        assert (low.state, low.step) == ("not met", "back")
        await office.enact(step("a", "stdin", PRIVATE) + step("b"), sealed={"stdin": b"exit now"}, version=2)
        broken = await office.ended("broken")
        assert (broken.state, broken.reason) == ("failed", "step a: the program ended with nonzero exit")
        await office.enact(step("a", more='go_on = "output.mm > 1"') + step("b"), version=3)
        unread = await office.ended("unread")
        assert (unread.state, unread.reason) == (
            "failed",
            "step a: `go_on` cannot be evaluated: output.mm is missing; the output is not one JSON document",
        )
        assert len(world.jobs.states) == 4

    play(story, providers=4)


def test_a_member_with_another_result_is_named_and_liars_without_a_majority_start_nothing() -> None:
    async def outvoted(world: World) -> None:
        office = await Office(world).start()
        await office.enact(step("a"))
        (liar,) = world.town.liars()
        assert (await office.ended("ev")).lines[1].how == f"3 of 4 agree; {liar.hex()[:8]} found another result"

    async def split(world: World) -> None:
        office = await Office(world).start()
        await office.enact(step("a") + step("b"))
        assert (await office.ended("ev")).state == "failed"
        assert [(vote.verified, vote.output) for vote in office.entries(told.StepVoted)] == [(False, None)]
        assert len(world.jobs.states) == 1

    play(outvoted, providers=4, members={"wrong_byte": 1})
    play(split, providers=4, members={"colluder": 2})


def test_strangers_cost_nothing_durable_and_a_conflict_is_kept_once() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(step("a"))
        files = office.agent_process.tools.files
        before = len(office.entries()), files.names()
        for refused in (
            office.event("ev", sender=office.owner),
            office.event("ev", source="rain/other"),
            office.event("ev", region="GH"),
            office.event("ev", {"mm": "143"}),
            office.event("ev", time=time_text(office.clock.now_ms() - 3 * DAY_MS)),
            b"[" * 5_000,
        ):
            with pytest.raises(BadEvent):
                await office.send_event(refused)
        assert (len(office.entries()), files.names()) == before

        first, other = await office.ended("ev"), office.event("ev", {"mm": 999})
        for _ in range(2):
            with pytest.raises(EventConflict):
                await office.send_event(other)
        assert [files.public(each.envelope) for each in office.entries(told.EventReceived)] == [other]
        office.clock.ahead_ms = 30 * DAY_MS
        assert (await office.report("ev")).case == first.case
        with pytest.raises(UnknownCase):
            await office.case("0" * 12)

    play(story, providers=4)


@pytest.mark.slow
def test_open_cases_end_under_their_own_version_and_a_text_never_comes_back() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(step("a") + step("b"), version=2)
        old = await office.report("old")
        await office.enact(step("c"), version=3)
        new = await office.report("new")
        assert (await office.withdraw("flood")).state == "withdrawn"
        await office.kill()
        await office.start()
        ends = [await office.wait(effect.case) for effect in (old, new)]
        assert [(end.clause, end.state, end.step) for end in ends] == [
            ("flood@2", "done", "b"),
            ("flood@3", "done", "c"),
        ]
        assert (await office.text("flood@2")).state == "replaced"
        with pytest.raises(BadEvent, match="no published clause accepts"):
            await office.report("later")
        for version in (1, 3):
            with pytest.raises(StaleText):
                await office.enact(step("c"), version=version)
        with pytest.raises(UnknownClause):
            await office.withdraw("drought")
        for files in ({}, {"reverse.wasm": b"other"}, FILES | {"more.py": b""}):
            with pytest.raises(BadText):
                await office.publish(office.clause(step("c"), version=4), files)
        assert [text.version for text in await office.texts()] == [3]

    play(story, providers=4)


def test_a_program_that_cannot_run_is_refused_when_it_is_published(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        with pytest.raises(NotWasm):
            await office.enact(step("a"))
        assert await office.texts() == ()

    monkeypatch.setitem(FILES, "reverse.wasm", b"\xff no module")
    play(story, providers=1)


async def insist(office: Office, event_id: str) -> str:
    while True:
        with contextlib.suppress(NoNetwork):
            return (await office.ended(event_id)).state
        await asyncio.sleep(0.05)


@pytest.mark.slow
def test_two_agents_with_the_same_keys_and_many_kills_make_each_job_once() -> None:
    events, kills = sample(8, large=20), sample(24, large=60)

    async def story(world: World) -> None:
        offices, dice = [await Office(world, name).start() for name in ("one", "two")], world.town.dice("kills")
        for office in offices:
            await office.enact(step("a", more=PRIVATE) + step("b", "steps.a", PRIVATE) + step("c", "steps.b", PRIVATE))

        async def report(office: Office, number: int) -> str:
            await asyncio.sleep(number * 0.18 * kills / events)  # events come for as long as the kills go on
            return await insist(office, f"ev-{number}")

        ends = asyncio.gather(*(report(office, number) for office in offices for number in range(events)))
        for _ in range(kills):
            await asyncio.sleep(dice.uniform(0, 0.3))
            await (office := dice.choice(offices)).kill()
            await office.start()
        assert not ends.done(), "the kills must hit open cases"
        assert await ends == ["done"] * 2 * events
        assert len(world.jobs.states) == 3 * events
        for office in offices:
            counted = Counter(type(entry) for entry in office.entries())
            assert (counted[told.CaseStarted], counted[told.CaseEnded]) == (events, events)
            assert sorted(vote.job for vote in office.entries(told.StepVoted)) == sorted(
                map(bytes.hex, world.jobs.states)
            )

    play(story, providers=4)


class SlowDoor(InnerDoor):
    """The first submission is still on its way when its sender dies. It arrives just before the second."""

    on_its_way: tuple[Any, ...] = ()

    async def ask(self, verb: Endpoint[Any, Any], question: Any, wait_ms: int = 0) -> Any:
        if verb is endpoints.submit and not self.on_its_way:
            self.on_its_way = (verb, question)
            raise NoNetwork("killed")
        if verb is endpoints.submit:
            await super().ask(*self.on_its_way)
        return await super().ask(verb, question, wait_ms)


@pytest.mark.slow
def test_a_submission_that_arrives_after_its_sender_has_died_is_still_the_job_of_its_key() -> None:
    async def story(world: World) -> None:
        office, door, draft = Office(world), SlowDoor(world.nodes[0]), world.draft(b"abc", private=True)
        keys, dice = world.customers[0].proposer.keyring.folder, world.town.dice("clients")
        first, second = (customer(world.nodes[0], office.owner, world.town.genesis, keys, dice, door) for _ in range(2))
        with pytest.raises(NoNetwork):
            await first.submit(draft, "key")
        assert (await second.wait(await second.submit(draft, "key"))).decrypt() == b"cba"
        assert len(world.jobs.states) == 1

    play(story, providers=3)


@pytest.mark.slow
def test_a_case_outlasts_its_node() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(CHAIN)
        effect = await office.report("ev")
        for down_s in (1, 45):
            await asyncio.sleep(0.1)
            await world.nodes[0].kill()
            await asyncio.sleep(down_s)
            await world.nodes[0].start()
        assert (await office.wait(effect.case)).state == "done"
        assert len(world.jobs.states) == 3

    play(story, providers=4)


def test_a_flood_gets_a_time_to_come_back_and_low_priority_gains_one_a_minute() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        office.agent_process.cases.open_max, office.agent_process.cases.waiting_max = 0, 3
        for name, priority in (("low", 0), ("high", 2)):
            await office.enact(step("a"), f'event = "{name}"\nfrom = ["met"]', name=name, top=f"priority = {priority}")
        for name, source, after_s in (("low", "low", 0), ("overtakes", "high", 110), ("too late", "high", 20)):
            office.clock.ahead_ms += 1000 * after_s
            await office.report(name.replace(" ", "-"), source=source)
        answers = await asyncio.gather(
            *(office.report(f"{n}", source="high") for n in range(9)), return_exceptions=True
        )
        assert {(type(answer), answer.retry_after_s) for answer in answers} == {(QueueFull, 30)}
        assert (await office.report("low", source="low")).outcome == "known"

        await office.kill()
        await office.start()
        for case in (await office.cases()).cases:
            await office.wait(case.case)
        names = {entry.case: entry.event_id for entry in office.entries(told.CaseStarted)}
        assert [names[entry.case] for entry in office.entries(told.StepJudged)] == ["overtakes", "low", "too-late"]
        assert (await office.ended("0", source="high")).state == "done"

    play(story, providers=4)


@pytest.mark.slow
def test_a_breach_is_an_entry_and_starts_the_late_step_while_the_job_runs_on() -> None:
    late = '[late]\nrun = "reverse.wasm"\ninput = { stdin = "event.data" }\n'

    async def story(world: World) -> None:
        office = await Office(world).start()
        slow = step("slow", "stdin", f'{PRIVATE}\nwithin = "5s"')
        await office.enact(slow + late, sealed={"stdin": b"long 12"})
        case = await office.ended("slow")
        assert [(line.kind, line.name) for line in case.lines[1:]] == [
            ("late", "slow"),
            ("step", "late"),
            ("step", "slow"),
        ]
        assert case.state == "done"

        await office.enact(step("huge", more='budget = 1\nwithin = "20s"'), version=2)
        effect = await office.report("huge")
        await asyncio.sleep(10)
        waiting = await office.case(effect.case)
        assert (waiting.state, bool(waiting.reason)) == ("open", True), waiting.reason
        assert "waited in vain" in (await office.wait(effect.case)).reason
        assert (len(office.entries(told.StepLate)), len(office.entries(told.StepJudged))) == (2, 3)
        assert len(world.jobs.states) == 2

    play(story, providers=4)


@pytest.mark.parametrize(("missed", "runs"), [("last", 2), ("none", 1)])
@pytest.mark.slow
def test_a_schedule_after_three_days_off_and_with_a_clock_set_back(
    missed: str, runs: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "quorate.products.clauses.agent.context.LEAP_MS", 10 * DAY_MS
    )  # these days pass, although the ledger sees none

    async def story(world: World) -> None:
        office = await Office(world).start()
        office.agent_process.cases.open_max = 0  # the clocks of the network do not leap along
        await office.enact(step("a"), f'every = "0 6 * * *"\nmissed = "{missed}"')
        six_ms = office.clock.now_ms() // DAY_MS * DAY_MS + DAY_MS + 6 * HOUR_MS

        async def started_at(time_ms: int, *, off: bool = False) -> int:
            if off:
                await office.kill()
            office.clock.ahead_ms += time_ms - office.clock.now_ms()
            if off:
                (await office.start()).agent_process.cases.open_max = 0
            await asyncio.sleep(3)
            return len(office.entries(told.CaseStarted))

        assert await started_at(six_ms - 9_000) == 0
        assert await started_at(six_ms) == 1
        assert await started_at(six_ms + 3 * DAY_MS + HOUR_MS, off=True) == runs
        for back_ms in (six_ms, six_ms + 3 * DAY_MS):
            assert await started_at(back_ms, off=missed == "last") == runs
        times = [entry.at_ms for entry in office.entries()]
        assert times == sorted(times)
        assert office.entries(told.CaseStarted)[-1].event_id == time_text(six_ms + 3 * DAY_MS * (runs - 1))
        await office.kill()

    play(story, providers=4)


@pytest.mark.slow
def test_a_forecast_waits_for_its_time_and_its_end_starts_another_clause_once() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        on = 'forecast = "rain/mono"\nfrom = ["met"]\nwhen = "event.data.mm > 120"\nat = "peak"\nlead = "1h"'
        await office.enact(step("a") + step("b", "steps.a", 'go_on = "output.mm > 140"'), on)
        await office.enact(step("tell"), 'after = "flood"\nwhen = "event.data.steps.b.mm > 1"', name="notice")
        with pytest.raises(BadText, match="start each other"):
            await office.enact(step("a"), 'after = "notice"', version=2)
        peak = time_text(office.clock.now_ms() + HOUR_MS + 20_000)
        high, low = [await office.report(f"ev-{mm}", {"mm": mm, "peak": peak}) for mm in (143, 130)]
        await asyncio.sleep(15)
        assert ((await office.case(high.case)).state, len(world.jobs.states)) == ("waiting", 0)
        assert [(await office.wait(each.case)).state for each in (high, low)] == ["done", "not met"]
        await office.wait((await office.rewind(high.case, "b", "once more")).case)
        (notice,) = (await office.cases("notice")).cases
        assert (notice.event_id, (await office.wait(notice.case)).state) == (high.case, "done")
        assert (await Audits(office).rerun(notice.case)).digest, "the step reads an event that nobody has signed"

    play(story, providers=4)


@pytest.mark.slow
def test_a_rewind_is_a_new_attempt_with_the_newest_sealed_files() -> None:
    steps = step("first") + step("loss", "stdin", PRIVATE) + step("last", "steps.first")

    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(steps, sealed={"stdin": b"1"})
        effect = await office.report("ev")
        await office.enact(steps, sealed={"stdin": b"2"})
        with pytest.raises(NotFinished):
            await office.rewind(effect.case, "first", "too early")
        before = await office.wait(effect.case)
        with pytest.raises(InvalidField, match="first, loss, last"):
            await office.rewind(effect.case, "other", "no such step")
        orders = (office.rewind(effect.case, "loss", "a parcel was missing") for _ in range(2))
        assert isinstance((await asyncio.gather(*orders, return_exceptions=True))[1], IdempotencyConflict)
        after = await office.wait(effect.case)
        assert (after.attempt, after.lines[:4], after.entries[:11]) == (2, before.lines, before.entries)
        assert [line.what for line in after.lines[2:]] == ["1", "mm 143", "attempt 2", "2", "mm 143"]
        assert len({vote.output for vote in office.entries(told.StepVoted) if vote.step == "last"}) == 1
        assert len(world.jobs.states) == 5

    play(story, providers=4)


@pytest.mark.slow
def test_calls_that_race_for_one_contract_each_take_effect_once() -> None:
    async def story(world: World) -> None:
        office, spare = await Office(world).start(), await Office(world, "spare").start()
        contract = await world.customers[0].deploy(COUNTER)
        before = (await world.customers[0].contract(contract)).head.version
        for each in (office, spare):
            await each.enact(f'[[step]]\nname = "note"\ncall = "{contract}.add"\narguments = ["event.data.mm"]\n')
        orders = ((office, "012"), (spare, "210"))
        ends = await asyncio.gather(*(each.ended(f"ev-{n}") for each, numbers in orders for n in numbers))
        assert [end.state for end in ends] == ["done"] * 6
        assert Counter(vote.verified for vote in office.entries(told.StepVoted))[True] == 3
        assert len(world.jobs.states) > 3, "the calls must have raced"
        assert (await world.customers[0].contract(contract)).head.version == before + 3

    play(story, providers=4)

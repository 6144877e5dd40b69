"""An office that wants more than its clause gives, and what may not reach the public log."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any

import pytest
from msgspec.structs import replace
from tests.products.clauses.world.test_witnesses import SEALED, audited, parcels
from tests.world.products.offices import FILES, Office, step
from tests.world.products.witnesses import CAST, PAY, Insured, until
from tests.world.simulation.world import World, play

from quorate.errors import BadText
from quorate.model.units import DAY_MS
from quorate.products.clauses.agent import step_jobs
from quorate.products.clauses.agent.witness_handler import WitnessRequests
from quorate.products.clauses.api import witnesses
from quorate.products.clauses.api.witnesses import WITNESSES
from quorate.products.clauses.rules import log_entries as told
from quorate.texts.strict_parsers import time_text

pytestmark = pytest.mark.slow


PINNED = step("loss", "stdin", 'private = true\npin = ["stdin"]') + PAY
SALT = {"stdin.salt": b"s" * 32}


def test_the_office_cannot_steer_a_sealed_step(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        insured = await Insured(world).begin(10**6, PINNED, sealed=parcels(100) | SALT)
        office, (ann, ben, _) = insured.office, insured.witnesses
        agent, honest = office.agent_process, step_jobs.run_builder
        with pytest.raises(BadText, match=r"does not pin stdin.*--trust-sealed"):
            ann.follow(office.clause(SEALED), trusting=False)
        with pytest.raises(BadText, match=r"stdin.*the file differs"):
            await office.publish(insured.envelope, {**FILES, **parcels(400), **SALT})
        for witness in (ann, ben):
            witness.follow(insured.envelope, trusting=False)
        assert (await office.ended("true")).paid_micro == 100_000

        async def refused(event: str, words: str) -> None:
            await office.report(event)
            await until(lambda: words in ann.said("refused") and words in ben.said("refused"))

        # The log names the pinned file, and the job gets another.
        monkeypatch.setattr(step_jobs, "run_builder", lambda one, program, *_: honest(one, program, parcels(400)))
        await refused("swapped", "a different input or script")
        with monkeypatch.context() as patch:
            patch.setattr(WitnessRequests, "_private_files", lambda _, case: {case.outputs["loss"].file})
            await refused("hidden", "does not disclose the input of step loss")
        monkeypatch.undo()

        (text,) = agent.text_store.standing("clause")
        other = agent.tools.files.put(SALT["stdin.salt"] + parcels(400)["stdin"], private=True)
        agent.text_store.by_digest[text.digest] = replace(text, sealed={"stdin": other})
        await refused("openly", "not the file that the clause pins")
        assert await insured.got() == 100_000

    play(story, **CAST)


def test_a_clause_can_keep_its_sealed_inputs_from_witnesses_who_agree_to_that() -> None:
    async def story(world: World) -> None:
        insured = await Insured(world).begin(10**6, PINNED + 'disclose = "outputs"', sealed=parcels(100) | SALT)
        office = insured.office
        with pytest.raises(BadText, match="neither the program nor the input"):
            insured.follow(trusting=False)
        insured.follow()
        case = office.agent_process.cases.named((await office.ended("ev")).case)
        shown = office.agent_process.handlers[WITNESSES]._private_files(case)
        assert (case.paid_micro, shown) == (100_000, {case.outputs["loss"].file})

    play(story, **CAST)


def test_only_the_operators_that_a_clause_names_may_run_its_step(monkeypatch: pytest.MonkeyPatch) -> None:
    named, friends = ([f"operator-{number}" for number in numbers] for numbers in (range(4), range(2, 6)))

    async def story(world: World) -> None:
        office, honest = await Office(world).start(), step_jobs.step_draft
        await office.enact(step("a", more=f"operators = {[*named, 'one-that-has-left']}"))
        assert audited(office, (await office.ended("true")).case).outcome == "valid"

        def lying(builder: Any, clause: Any, one: Any) -> Any:
            return honest(builder, clause, replace(one, operators=tuple(friends)))

        monkeypatch.setattr(step_jobs, "step_draft", lying)
        assert "the clause does not list that operator" in audited(office, (await office.ended("false")).case).line

    play(story, providers=6)


def test_the_fault_of_a_public_step_does_not_quote_an_earlier_private_output() -> None:
    chain = step("loss", "stdin", "private = true") + step("b", more='go_on = "event.data[steps.loss.who] == true"')

    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(chain, sealed={"stdin": b'{"who": "Afi Mensah"}'[::-1]})
        assert (await office.ended("ev")).state == "failed"
        assert office.entries(told.CaseEnded)[0].reason == "step b: `go_on` cannot be evaluated"

    play(story, providers=4)


def test_a_transfer_is_an_entry_also_if_its_receipt_comes_after_a_rewind() -> None:
    async def story(world: World) -> None:
        insured = await Insured(world).begin(10**6, SEALED, sealed=parcels(100))
        office, (ann, ben, _) = insured.office, insured.witnesses
        ann.follow(insured.envelope)
        case = (await office.report("ev")).case
        await until(lambda: ann.said("approved"))
        ben.line.deaf_to = witnesses.hand_in_approval
        ben.follow(insured.envelope)
        await until(lambda: ben.said("approved"))
        await office.rewind(case, "pay", "nothing comes")
        assert (await office.wait(case)).paid_micro == 0
        ben.line.deaf_to = None
        for _ in range(2):
            await ben.kill()
            ben.start()
            await asyncio.sleep(3)
        view, report = await office.case(case), audited(office, case)
        assert (view.paid_micro, report.paid_micro, await insured.got()) == (100_000,) * 3
        assert (view.lines[-1].what, view.lines[-1].attempt) == ("2 of 3 witnesses agree", 1)

    play(story, **CAST)


def test_a_rewind_does_not_lose_a_transfer_that_waits_for_other_receipts() -> None:
    async def story(world: World) -> None:
        insured = await Insured(world).begin(10**6, SEALED, sealed=parcels(100))
        office, (ann, ben, _) = insured.office, insured.witnesses
        ann.line.deaf_to = witnesses.hand_in_approval
        case = (await office.report("ev")).case
        for witness in (ann, ben):
            witness.follow(insured.envelope)
            await until(partial(witness.said, "approved"))
        assert (await office.rewind(case, "pay", "nothing comes")).paid_micro == 100_000
        assert audited(office, case).paid_micro == 100_000

    play(story, **CAST)


@pytest.mark.parametrize("has_written", [False, True])
def test_a_clock_that_was_far_ahead_does_not_freeze_the_agent(has_written: bool) -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(step("a"))
        office.clock.ahead_ms = 400 * DAY_MS
        if has_written:
            await office.report("leap", {"mm": 1}, time=time_text(office.clock.now_ms()))
            await office.agent_process.log_writer.anchor_of(len(office.entries()) - 1)
            await office.kill()
            await office.start()
        await asyncio.sleep(2)
        office.clock.ahead_ms = 0
        await asyncio.sleep(2)
        assert audited(office, (await office.ended("ev")).case).end == "done"

    play(story, providers=4)

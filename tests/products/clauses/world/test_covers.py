"""An office that names no operators, a sender with two ids, a thief of keys, and a funder that wants its money back."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import patch

import pytest
from tests.products.clauses.world.test_witnesses import SEALED, audited, parcels
from tests.world.ledger.test_upgrades import releases
from tests.world.products.offices import ON_RAIN
from tests.world.products.recoveries import device, recovered, shared
from tests.world.products.witnesses import CAST, MOST, PAY, Insured, until
from tests.world.simulation.clock import START_MS
from tests.world.simulation.earlier_release import earlier_release
from tests.world.simulation.world import World, play

from quorate.errors import BadContract, BadEvent, BadText
from quorate.model.responses.upgrade_views import UpgradeOrder
from quorate.model.units import DAY_MS
from quorate.model.users.grant import did_of
from quorate.products.clauses.agent import event_intake, payments, step_jobs
from quorate.products.clauses.agent.drafts import run_builder
from quorate.products.clauses.audit.links import payment
from quorate.products.clauses.client.covers import read_cover
from quorate.products.clauses.rules.case_state import StepGivenUp
from quorate.products.clauses.rules.cover import NEVER, CoverState, KeyedTerms, choose_key
from quorate.products.clauses.rules.log_entries import CaseStarted
from quorate.products.clauses.rules.payment_keys import fill_key_fields
from quorate.products.clauses.witness import log_follower
from quorate.products.clauses.witness.log_follower import INHERITED_FILE
from quorate.texts.strict_parsers import time_text

pytestmark = pytest.mark.slow

BY_ID = PAY.replace("steps.loss", "event.data")
BY_PLACE = BY_ID + 'once_for = ["event.data.place", "day"]\n'
AS_CLAIMED = BY_ID.replace("event.data.mm * 1000", "event.data.micro")
KARA = {"mm": 143, "place": "Kara"}


def keyed(world: World, **more: int) -> KeyedTerms:
    funder = world.customers[0].parties.requester[:16]
    return KeyedTerms(("day", "event.data.place"), funder, START_MS, NEVER, NEVER)._replace(**more)


def keyed_by_id(world: World, **more: int) -> KeyedTerms:
    return keyed(world, **more)._replace(once_for=choose_key(["event.id"]))


def claim(amount_micro: int) -> dict[str, int]:
    return {"mm": 143, "micro": amount_micro}


@pytest.mark.parametrize("evidence", ["receipt", "anchor"])
@earlier_release()
def test_a_clause_without_operators_pays_only_if_it_stood_before_the_upgrade(
    evidence: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Protocol 9 has no check, so the steps are votes, as in the logs of that release.
    monkeypatch.setattr(step_jobs, "run_builder", lambda *parts: run_builder(*parts).proof("quorum"))

    async def story(world: World) -> None:
        insured = await Insured(world).begin(10**6, SEALED, sealed=parcels(100))
        office, (ann, ben, _) = insured.office, insured.witnesses
        if evidence == "anchor":
            await office.agent_process.log_writer.anchor_of(len(office.entries()) - 1)
        for one in (ann, ben):
            one.follow(insured.envelope, office.clause(SEALED, version=2), trusts_providers=False)
        if evidence == "receipt":
            assert (await office.ended("before")).state == "paid"
        await until(lambda: all("served all the same" in one.said("warning") for one in (ann, ben)))
        then_ms = office.clock.now_ms()
        await releases(world).upgrade(UpgradeOrder())
        await asyncio.sleep(3)
        office.agent_process.tools.now_ms = lambda: then_ms
        await ann.kill()
        ann.start()
        assert (await office.ended("after")).state == "paid"
        got = await insured.got()
        await office.enact(SEALED, sealed=parcels(100), version=2)
        await office.report("backdated")
        await until(lambda: all("no `operators`" in one.said("refused") for one in (ann, ben)))
        assert await insured.got() == got

        # The folder of an earlier release has a copy of the log, and lacks this file.
        await ben.kill()
        del ben.folder.files[INHERITED_FILE]
        ben.deeds.clear()
        ben.start()
        await until(lambda: ben.said("approved"))

    play(story, protocol=9, **CAST)


def test_two_ids_pay_twice_by_id_and_a_key_cannot_be_added_to_that_cover(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        insured = await Insured(world).begin(10**6, BY_ID)
        insured.follow(insured.office.clause(BY_PLACE, version=2))
        assert [(await insured.office.ended(name, KARA)).state for name in "ab"] == ["paid", "paid"]
        await insured.office.enact(BY_PLACE, version=2)
        assert "--once-for" in (await insured.office.ended("c", KARA)).reason
        monkeypatch.setattr(payments, "read_cover", as_if_it_fitted)
        await insured.office.report("d", KARA)
        await until(lambda: all("--once-for" in one.said("refused") for one in insured.witnesses))
        assert await insured.got() == 286_000

    class Fitting(CoverState):
        def key_mismatch(self, pay: Any) -> str:
            return ""

    async def as_if_it_fitted(*given: Any) -> CoverState:
        return Fitting(*await read_cover(*given))

    play(story, **CAST)


def test_a_key_pays_once_across_ids_and_versions_and_a_period_has_a_cap() -> None:
    async def story(world: World) -> None:
        terms = keyed(world, period_ms=DAY_MS, period_most_micro=300_000)
        insured = await Insured(world).begin(10**6, BY_PLACE, keyed=terms)
        office = insured.office
        cases = [(await office.report(name, KARA)).case for name in "abc"]
        insured.follow(office.clause(BY_PLACE, version=2))
        assert sorted([(await office.wait(case)).state for case in cases]) == ["done", "done", "paid"]
        assert {audited(office, case).outcome for case in cases} == {"valid"}
        await office.enact(BY_PLACE, version=2)
        assert "another case with the same day" in (await office.ended("d", KARA | {"mm": 150})).reason
        assert "over the 0.157 credits" in (await office.ended("e", {"mm": 158, "place": "Mango"})).reason
        assert (await office.ended("f", {"mm": 157, "place": "Bassar"})).state == "paid"
        with pytest.raises(BadEvent, match="place"):
            await office.report("g")
        await office.enact(BY_ID, version=3)
        assert "needs once_for" in (await office.ended("h", KARA)).reason
        assert await insured.got() == 300_000

    play(story, **CAST)


def test_a_cover_without_fields_pays_each_id_once_and_up_to_its_caps() -> None:
    async def story(world: World) -> None:
        terms = keyed_by_id(world, period_ms=DAY_MS, period_most_micro=MOST + 100)
        insured = await Insured(world).begin(10**6, AS_CLAIMED, keyed=terms)
        office = insured.office
        insured.follow()
        assert "over the cover's cap" in (await office.ended("a", claim(MOST + 1))).reason
        paid = await office.ended("b", claim(MOST))
        assert (paid.state, audited(office, paid.case).outcome) == ("paid", "valid")
        assert (await office.report("b", claim(MOST))).case == paid.case
        assert "leaves for this period" in (await office.ended("c", claim(101))).reason
        assert [(await office.ended(name, claim(50))).state for name in "de"] == ["paid", "paid"]
        assert "leaves for this period" in (await office.ended("f", claim(1))).reason

        # Another clause starts its own case for the event. It spells the key out, as release 0.5.0 requires.
        await office.enact(AS_CLAIMED + 'once_for = ["event.source", "event.id"]\n', name="copy")
        effects = (await office.send_event(office.event("b", claim(MOST)))).effects
        (again,) = {one.case for one in effects} - {paid.case}
        assert "already paid" in (await office.wait(again)).reason
        assert await insured.got() == MOST + 100

    play(story, **CAST)


def test_a_cover_without_fields_pays_within_its_term_and_returns_the_rest() -> None:
    async def story(world: World) -> None:
        until_ms = START_MS + 60_000
        terms = keyed_by_id(world, until_ms=until_ms, end_epoch=1)
        insured = await Insured(world).begin(1000, AS_CLAIMED, ON_RAIN + '\nlate = "60s"', terms)
        office = insured.office
        funder = world.customers[0]
        insured.follow(ends_covers=True)
        for at_ms in (START_MS - 1, until_ms):
            outside = await office.ended(str(at_ms), claim(1), time=time_text(at_ms))
            assert "only for events" in outside.reason
        for at_ms in (START_MS, until_ms - 1):
            inside = await office.ended(str(at_ms), claim(300), time=time_text(at_ms))
            assert inside.state == "paid"
        assert not (await insured.cover()).has_ended
        had_micro = (await funder.account()).balance_micro
        await until(lambda: "has ended" in insured.witnesses[0].said("paid"), 300)
        assert await insured.got() == 600
        assert (await funder.account()).balance_micro - had_micro == 400

    play(story, **CAST)


@pytest.mark.parametrize("is_plain", [True, False])
def test_witnesses_refuse_an_id_under_the_key_of_the_other_kind_of_cover(
    is_plain: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Unrefusing(CoverState):
        def refusal(self, payout: Any) -> str:
            return ""

    async def read_unrefusing(*given: Any) -> CoverState:
        return Unrefusing(*await read_cover(*given))

    async def story(world: World) -> None:
        insured = await Insured(world).begin(10**6, BY_ID, keyed=None if is_plain else keyed_by_id(world))
        insured.follow()
        await insured.office.report("a")
        await until(lambda: all("another kind of cover" in one.said("refused") for one in insured.witnesses))
        assert await insured.got() == 0

    monkeypatch.setattr(payments, "read_cover", read_unrefusing)
    monkeypatch.setattr(payments, "fit_step_to_cover", lambda pay, _: fill_key_fields(pay) if is_plain else pay)
    play(story, **CAST)


def test_a_funder_gets_the_rest_only_after_a_case_that_it_has_failed_is_paid() -> None:
    async def giving_up(*_: Any) -> StepGivenUp:
        return StepGivenUp("pay", "failed", "says the office")

    async def story(world: World) -> None:
        terms = keyed(world, until_ms=START_MS + 20_000, end_epoch=1)
        insured = await Insured(world).begin(10**6, BY_PLACE, ON_RAIN.replace("> 120", ">= 0") + '\nlate = "5s"', terms)
        office, ann, funder = insured.office, insured.witnesses[0], world.customers[0]
        assert (await office.ended("dry", {"mm": 0, "place": "Bassar"})).state == "done"
        payer = office.agent_process.workers._payer
        payer.ask = giving_up
        case = (await office.ended("due", KARA)).case
        insured.follow(ends_covers=True)
        await until(lambda: f"case {case[:8]} may be due" in ann.said("waits"))
        assert "may come until" in ann.said("waits")
        had_micro = (await funder.account()).balance_micro
        del payer.ask
        assert "only for events" in (await office.ended("late", KARA | {"place": "Mango"})).reason
        await office.rewind(case, "pay", "it is due")
        await until(lambda: "has ended" in ann.said("paid"), 250)
        assert (await insured.got(), (await funder.account()).balance_micro - had_micro) == (143_000, 857_000)
        with pytest.raises(BadContract, match="has ended"):
            await insured.fund(1)

    play(story, **CAST)


def test_a_senders_former_keys_earn_nothing_also_for_a_case_that_waits() -> None:
    async def story(world: World) -> None:
        insured, met = Insured(world), await device(world, "station")
        office, holders = insured.office, await shared(world, met, 2)
        office.met, office.names["met"] = met.key.identity, did_of(met.key.identity.node_id)
        (await insured.begin(143_000, BY_ID)).follow()
        assert (await office.ended("true")).state == "paid"
        waiting = (await office.report("doubted")).case
        await until(lambda: all(one.said("waits") for one in insured.witnesses))
        await recovered(world, "new-station", met, holders)
        await insured.fund(143_000)
        await until(lambda: all("replaced the keys of met" in one.said("refused") for one in insured.witnesses))
        assert await insured.got() == 143_000
        digest = insured.witnesses[0].said("refused").split()[-1]
        await office.report("other")
        for one in insured.witnesses[:2]:
            await one.kill()
            one.deeds.clear()
            one.follow(insured.envelope, trusted_events=(digest,))
        assert (await office.wait(waiting)).state == "paid"
        await until(lambda: "replaced the keys" in insured.witnesses[0].said("refused"))

    play(story, **CAST)


def test_a_schedule_needs_a_key_that_it_has_and_a_refused_run_ends_no_agent() -> None:
    async def story(world: World) -> None:
        on, pay = 'every = "* * * * *"\nmissed = "last"', PAY.replace("steps.loss.mm", "0")
        office = (await Insured(world).begin(1, pay + 'once_for = ["event.data.due"]\n', on)).office
        with pytest.raises(BadText, match=r"has no field event\.subject"):
            await office.enact(pay + 'once_for = ["event.subject"]\n', on, version=2)
        agent, now_ms = office.agent_process, office.clock.now_ms()
        agent.tools.now_ms = lambda: now_ms + 60_000
        with patch.object(event_intake, "is_met", side_effect=BadEvent("is odd")) as asked:
            await until(lambda: asked.called)
        now_ms += 60_000
        await until(lambda: office.entries(CaseStarted), 5)

    play(story, **CAST)


def test_a_witness_votes_once_for_a_key_and_retracts_a_vote_that_has_lost_the_race_for_the_cap() -> None:
    async def story(world: World) -> None:
        terms = keyed(world, period_ms=DAY_MS, period_most_micro=200_000)
        insured = await Insured(world).begin(10**6, BY_PLACE, keyed=terms)
        office, (ann, ben, _) = insured.office, insured.witnesses
        for name, place in zip("abc", ("Kara", "Kara", "Mango"), strict=True):
            await office.report(name, KARA | {"place": place})
        with patch.object(log_follower, "replaced_among", side_effect=lambda _, dids: dids):
            ann.follow(insured.envelope, ends_covers=True)
            await until(lambda: ann.said("approved").count("0.143 credits") == 2)
        await until(lambda: "the same `once_for` values first" in ann.said("waits"), 5)
        assert "an authority of flood@1" in ann.said("warning")
        assert (await insured.cover()).has_open_votes(ann.identity.node_id)
        ben.follow(insured.envelope)
        async with asyncio.timeout(60):
            while (await insured.cover()).has_open_votes(ann.identity.node_id):
                await asyncio.sleep(1)
        assert await insured.got() == 143_000

    play(story, **CAST)


def test_what_a_witness_cannot_see_to_be_settled_keeps_a_cover_open() -> None:
    async def story(world: World) -> None:
        terms = keyed(world, until_ms=START_MS + 10_000, end_epoch=1)
        on = ON_RAIN.replace("> 120", ">= 0") + '\nlate = "2s"'
        insured = await Insured(world).begin(10**6, BY_PLACE, on, terms)
        office, ann = insured.office, insured.witnesses[0]
        names = [(await office.report(str(mm), {"mm": mm, "place": mm})).case for mm in (0, 9)]
        await office.enact(BY_PLACE, on, version=2)
        await office.ended("unread", KARA | {"mm": 0})
        insured.follow(ends_covers=True)
        await until(lambda: "flood@2 has cases" in ann.said("waits"))
        examiner, cover, (dry, paid) = ann.witness._examiner, await insured.cover(), map(ann.witness._case, names)
        assert [await examiner.is_settled(one, cover) for one in (dry, paid)] == [True, True]

        (payout,) = cover.payouts()
        less = {b"p" + cover.key_of(payout.event): payout._replace(amount_micro=8_999).record}
        assert not await examiner.is_settled(paid, cover._replace(state={**cover.state, **less}))
        places = list(paid.entries)
        for left_out in (places[1], places[-1]):  # an invalid case, and an open one
            entries = {at: one for at, one in paid.entries.items() if at != left_out}
            assert not await examiner.is_settled(paid._replace(entries=entries), cover)
        with patch.object(payment, "amount_due", return_value=None):  # as for a sealed result
            assert not await examiner.is_settled(dry, cover)

    play(story, **CAST)

"""Three of four governors decide, and nobody else."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_members import admission, appointment, approval, fresh, governed, proposal, removal
from tests.support.ledger.ledger_world import BALANCE, LENT, POCKET, World, seeded

from quorate.crypto.signing import Identity
from quorate.ledger.invariants import check
from quorate.ledger.membership import governance, registry, upgrades
from quorate.model import protocols
from quorate.model.networks.governance import PROPOSAL_MS, TREASURY, InvitationTerms, NameDesk, TreasuryPayment
from quorate.model.networks.upgrade import Upgrade
from quorate.model.serialization.codec import Value
from quorate.model.transaction import Register, TransferCredits
from quorate.model.units import DAY_MS, HOUR_MS


def proposed(world: World, first: Identity, *others: Identity, **motion: Any) -> int:
    number = len(world.state.changes) + 1
    assert world.status(first, proposal(world, **motion)) == "ok"
    for who in others:
        assert world.status(who, approval(world, number)) == "ok"
    check(world.state)
    return number


def refusal(world: World, who: Identity, value: Value) -> str:
    before, status = world.state, world.status(who, value)
    for field in ("accounts", "treasury_micro", "proposals", "named_governors"):
        assert getattr(world.state, field) is getattr(before, field)
    return status


def terms(world: World, sponsor: Identity, machines: int = 2) -> InvitationTerms:
    return InvitationTerms(sponsor.node_id, "i1", ("provider",), "echo", "echo", machines, world.now + HOUR_MS)


def joining(world: World, name: str, **changes: Any) -> Register:
    return replace(admission(world, seeded(name), "echo", invitation="i1"), **changes)


def test_an_invitation_admits_only_what_three_organisations_have_approved() -> None:
    world, (a, b, c, d) = governed()
    number = proposed(world, a, b, b, a, invite=terms(world, a))
    assert refusal(world, a, joining(world, "one")) == "too_few_approvals"
    assert refusal(world, world.providers[4], approval(world, number)) == "not_a_governor"
    assert world.status(c, approval(world, number)) == "ok"
    others = {
        "operator": "a2",
        "neighbourhood": "a2",
        "role": "validator",
        "user": seeded("u").bundle,
        "invitation": "",
    }
    for field, other in others.items():
        assert refusal(world, a, joining(world, "one", **{field: other})) == "too_few_approvals", field
    assert refusal(world, d, joining(world, "one")) == "too_few_approvals"
    assert world.status(a, joining(world, "one")) == "ok"
    assert world.status(c, approval(world, number, withdraws=True)) == "ok"
    assert refusal(world, a, joining(world, "two")) == "too_few_approvals"
    assert world.status(d, approval(world, number)) == "ok"
    world.wait(HOUR_MS)
    assert refusal(world, a, joining(world, "two")) == "too_few_approvals"


def test_of_two_admissions_that_race_for_a_place_one_wins_and_no_replay_pays_again() -> None:
    world, (a, b, c, _) = governed()
    wish = proposal(world, invite=terms(world, a, machines=1))
    assert [world.status(who, wish) for who in (a, b, c)] == ["ok"] * 3
    first, second = joining(world, "one"), joining(world, "two")
    replies = world.block([world.tx(a, first), world.tx(a, second)]).replies
    assert [one.answer.status for one in replies] == ["ok", "too_few_approvals"]
    assert [refusal(world, a, copy) for copy in (first, wish)] == ["ok", "ok"], "the first answers, and no change"
    world.wait(2 * DAY_MS)
    assert [refusal(world, a, copy) for copy in (first, wish)] == ["already_registered", "too_late"]
    assert world.state.treasury_micro == BALANCE - LENT - POCKET


def test_the_approvals_of_a_removed_governor_do_not_count() -> None:
    world, (a, b, c, d) = governed()
    proposed(world, a, b, d, invite=terms(world, a))
    payment = proposed(world, d, a, pay=TreasuryPayment(d.node_id, 5))
    world.crash()
    assert refusal(world, a, removal(world, d)) == "too_few_approvals"
    proposed(world, a, b, c, remove=d.node_id)
    assert refusal(world, a, joining(world, "one")) == "too_few_approvals"
    assert refusal(world, d, approval(world, payment)) == "removed"
    assert world.status(b, approval(world, payment)) == "ok"
    assert world.state.treasury_micro == BALANCE
    assert refusal(world, a, proposal(world, remove=c.node_id)) == refusal(world, c, removal(world, c)) == "irremovable"


def test_an_invitation_from_the_time_of_one_governor_needs_approvals_too() -> None:
    world = World()
    a, b = world.providers[:2]
    proposed(world, world.node, appoint=appointment([a], 1))
    proposed(world, a, invite=terms(world, a))
    proposed(world, a, appoint=appointment([a, b], 2))
    assert refusal(world, a, joining(world, "one")) == "too_few_approvals"


def test_a_removal_ends_the_invitation_and_the_loan_returns_to_the_common_treasury() -> None:
    world, (a, b, c, _) = governed()
    proposed(world, a, b, c, invite=terms(world, a))
    assert world.status(a, joining(world, "one")) == "ok"
    proposed(world, b, c, a, remove=seeded("one").node_id)
    assert refusal(world, a, joining(world, "two")) == "too_few_approvals"
    world.wait(40 * DAY_MS)
    assert world.status(a, TransferCredits(to=TREASURY, amount_micro=7, **fresh(world))) == "ok"
    world.crash()
    check(world.state)
    assert (world.state.treasury_micro, world.balance(world.node)) == (BALANCE - POCKET + 7, 0)


@pytest.mark.parametrize("kind", ["pay", "remove", "appoint"])
def test_a_motion_takes_effect_with_the_third_governor_and_not_with_a_repetition_or_an_outsider(kind: str) -> None:
    world, (a, b, c, _) = governed()
    outsider = world.providers[4]
    motion = {
        "pay": TreasuryPayment(outsider.node_id, 50),
        "remove": outsider.node_id,
        "appoint": appointment([a, b], 1),
    }[kind]

    def effects() -> object:
        return world.balance(outsider), world.state.accounts[outsider.node_id].removed, world.state.governors

    before = effects()
    number = proposed(world, a, b, b, a, **{kind: motion})
    assert refusal(world, outsider, approval(world, number)) == "not_a_governor"
    assert effects() == before
    assert world.status(c, approval(world, number)) == "ok"
    assert effects() != before


def test_the_treasury_pays_once_and_only_in_time() -> None:
    world, (a, b, c, d) = governed()
    had, payment = world.balance(d), TreasuryPayment(d.node_id, 50)
    late, paid = proposed(world, a, b, pay=payment), proposed(world, a, b, c, pay=payment)
    assert refusal(world, d, approval(world, paid)) == "unknown_proposal"
    world.wait(PROPOSAL_MS)
    assert refusal(world, d, approval(world, late)) == "unknown_proposal"
    assert refusal(world, a, proposal(world, pay=TreasuryPayment(d.node_id, BALANCE))) == "treasury_empty"
    assert refusal(world, a, proposal(world, pay=payment, remove=d.node_id)) == "malformed"
    assert world.balance(d) == had + 50


def test_governors_are_invited_machines_of_distinct_operators() -> None:
    world, (one, two, stray) = World(), map(seeded, ("one", "two", "stray"))
    for who, operator in ((one, "acme"), (two, "acme"), (stray, "uninvited")):
        assert world.status(world.node, admission(world, who, operator)) == "ok"
    unfit = [one, two], [one, one], [stray], [world.requester], [world.stranger], []
    for wish in (*(appointment(members, 1) for members in unfit), appointment([one], 0), appointment([one], 2)):
        assert refusal(world, world.node, proposal(world, appoint=wish)) == "governors_invalid"


def test_a_governor_names_only_its_own_desk_and_keeps_it_in_the_next_set() -> None:
    world, (a, b, c, _) = governed()
    desk = NameDesk(authority_pem=b"pem", address="a.example:7700", **fresh(world))
    assert refusal(world, world.node, desk) == "not_a_governor"
    assert refusal(world, a, replace(desk, address="\x1b[2J")) == "malformed"
    assert world.status(a, desk) == "ok"
    proposed(world, a, b, c, appoint=appointment([a, b], 2))
    assert [one.address for one in world.state.governors.members] == [desk.address, ""]


def test_an_upgrade_needs_three_approvals(monkeypatch: pytest.MonkeyPatch) -> None:
    world, (a, b, c, d) = governed()
    later = protocols.NEWEST + 1
    monkeypatch.setitem(protocols.RULES, later, world.state.rules)
    monkeypatch.setattr(upgrades, "NEWEST", later)
    number, upgrade = proposed(world, a, b, upgrade=later), Upgrade(world.network, later, (), ())
    assert refusal(world, a, upgrade) == "too_few_approvals"
    assert world.status(c, approval(world, number)) == "ok"
    assert refusal(world, world.node, upgrade) == "not_authorised"
    assert (world.status(d, upgrade), world.state.protocol, world.state.proposals) == ("ok", later, ())


def test_a_founder_without_office_stays_beside_its_sequencer_and_can_do_nothing() -> None:
    world, (a, *_) = governed()
    given = world.state.accounts[world.node.node_id].movements[0]
    assert (given.amount_micro, given.other) == (-BALANCE, TREASURY)
    assert refusal(world, a, proposal(world, remove=world.node.node_id)) == "irremovable"
    for wish, status in (
        (removal(world, world.node), "irremovable"),
        (admission(world, seeded("alias")), "not_a_governor"),
        (removal(world, a), "not_authorised"),
        (proposal(world, appoint=appointment([a], 1)), "not_a_governor"),
        (TransferCredits(to=a.node_id, amount_micro=1, **fresh(world)), "balance_too_low"),
    ):
        assert refusal(world, world.node, wish) == status
    assert refusal(world, a, admission(world, world.node)) == "already_registered"


def test_the_removal_of_a_sponsor_ends_its_invitation_also_if_it_leaves_first() -> None:
    world, (a, b, c, d) = governed()
    proposed(world, d, a, b, invite=terms(world, d))
    number = proposed(world, a, b, remove=d.node_id)
    assert world.status(d, removal(world, d)) == world.status(c, approval(world, number)) == "ok"
    assert world.state.proposals == ()


def test_one_governor_fills_at_most_half_of_the_places_with_puzzles(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registry, "DIRECT_MEMBERS_MAX", 4)
    world, (a, *_) = governed()
    ends = [world.status(a, admission(world, seeded(name), "uninvited")) for name in ("one", "two", "stray")]
    assert ends == ["ok", "ok", "not_admitted"]


def test_bad_terms_and_an_unknown_payee_are_refused() -> None:
    world, (a, b, *_) = governed()
    for change, status in (
        ({"roles": ("requester",)}, "role_unknown"),
        ({"operator": "two words"}, "name_invalid"),
        ({"machines": 0}, "amount_zero"),
        ({"sponsor": b.node_id}, "not_authorised"),
        ({"expires_ms": 1}, "too_late"),
        ({"expires_ms": world.now + 400 * DAY_MS}, "term_too_long"),
    ):
        assert refusal(world, a, proposal(world, invite=replace(terms(world, a), **change))) == status
    assert refusal(world, a, proposal(world, pay=TreasuryPayment(world.stranger.node_id, 1))) == "account_unknown"


def test_quotas_stop_proposals_and_approvals_but_no_withdrawal(monkeypatch: pytest.MonkeyPatch) -> None:
    world, (a, b, *_) = governed()
    monkeypatch.setattr(governance, "PROPOSALS_MAX", 1)
    monkeypatch.setattr(governance, "APPROVALS", governance.Quota("approvals", 2, "approvals"))
    number = proposed(world, a, b, b, pay=TreasuryPayment(a.node_id, 1))
    assert refusal(world, a, proposal(world, pay=TreasuryPayment(a.node_id, 2))) == "quota_used"
    ends = [world.status(b, approval(world, number, withdraws)) for withdraws in (False, True, True)]
    assert ends == ["quota_used", "ok", "quota_used"]

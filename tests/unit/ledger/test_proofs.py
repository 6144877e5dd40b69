"""The ledger and the claims of jobs with proof stark."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_proofs import ASKED, ProvedDeal, proving_world, stark_job, stark_order
from tests.support.ledger.ledger_world import BOND, LIMITS, WINDOWS, Claim, World
from tests.support.verification.proved_jobs import PRICES, claim_of, other_result, run_with, too_long

from quorate.crypto.digests import blob_digest
from quorate.ledger.invariants import list_violations
from quorate.ledger.rate_limits import ACCUSATIONS, consume_quota
from quorate.model.claim import Commit
from quorate.model.contracts.stark import CYCLES_MAX
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import CloseForced, Settle
from quorate.model.units import NodeId
from quorate.verify.claims import commit_digest
from quorate.verify.proved_claims import ProvedClaim, check_proved_claim


def closed(deal: ProvedDeal) -> list[tuple[str, int]]:
    """What the first member gets when the agreement has run out."""
    world = deal.world
    world.wait(deal.agreement.settle_by_ms - world.now + WINDOWS.reveal_ms)
    assert world.status(world.node, CloseForced(world.network, deal.id)) == "ok"
    settlement = world.state.escrows[deal.id].settlement
    assert settlement is not None
    assert not list_violations(world.state)
    return [(one.reason, one.amount_micro) for one in settlement.payments if one.account == deal.first]


@pytest.mark.slow
def test_a_posted_result_earns_the_price_only_with_a_proof_that_holds() -> None:
    unproved = ProvedDeal()
    unproved.forced(unproved.true())
    assert closed(unproved) == [("attempt", 20)]
    deal = ProvedDeal()
    deal.forced(deal.true())
    assert deal.world.status(deal.world.identities[deal.first], deal.check(deal.true())) == "ok"
    deal.world.crash()
    assert closed(deal) == [("price", 110 + PRICES[0])]


def test_a_false_proof_costs_bond_score_and_attempt_fee() -> None:
    deal = ProvedDeal()
    world, false = deal.world, other_result(deal.true())
    deal.forced(false)
    stake, balance = world.stake(deal.first), world.balance(world.requester)
    assert world.status(world.node, deal.check(false)) == "ok"
    assert (world.stake(deal.first), world.balance(world.requester)) == (stake - BOND, balance + BOND)
    assert world.score(deal.first) == 0
    assert closed(deal) == []


def test_a_report_counts_after_the_settlement_too() -> None:
    deal = ProvedDeal()
    world, stake = deal.world, deal.world.stake(deal.first)
    assert world.status(world.node, deal.settle([deal.signed(too_long())])) == "ok"
    assert world.status(world.requester, deal.check(too_long())) == "ok"
    assert world.stake(deal.first) == stake - BOND


def test_a_report_of_a_good_proof_takes_nothing_and_is_checked_once() -> None:
    deal = ProvedDeal()
    world, stake, report = deal.world, deal.world.stake(deal.first), deal.check(deal.true())
    assert world.status(world.node, report) == "ok"
    assert (world.stake(deal.first), deal.terms.proved) == (stake, (deal.signed(deal.true()).commitment,))
    asked = check_proved_claim.cache_info()
    assert world.status(world.requester, report) == "already_checked"
    assert check_proved_claim.cache_info() == asked


@pytest.mark.slow
@pytest.mark.parametrize("name", ["job", "program", "input", "proof"])
def test_other_bytes_refute_nobody_and_reach_no_verifier(name: str) -> None:
    deal = ProvedDeal()
    report, asked = deal.check(deal.true(), **{name: b"other"}), check_proved_claim.cache_info()
    assert deal.world.status(deal.world.node, report) == "files_mismatch"
    assert check_proved_claim.cache_info() == asked


def test_only_the_parties_have_a_signed_claim_checked() -> None:
    deal = ProvedDeal()
    world, report = deal.world, deal.check(too_long())
    assert world.status(world.identities[deal.members[1]], report) == "not_authorised"
    assert world.status(world.identities[deal.first], report) == "no_window"
    invented = replace(report.opening, body=replace(report.opening.body, result_digest=blob_digest(b"")))
    assert world.status(world.node, replace(report, opening=invented)) == "opening_mismatch"
    claim = deal.signed(too_long())
    assert world.status(world.node, replace(report, commit=deal.close([claim]))) == "malformed"
    assert not deal.terms.refuted


def test_the_checks_of_one_provider_are_limited() -> None:
    deal = ProvedDeal()
    world = deal.world
    for _ in range(ACCUSATIONS.most):
        world.state = consume_quota(world.state, ACCUSATIONS, deal.first)
    assert world.status(world.node, deal.check(too_long())) == "quota_used"


@pytest.mark.parametrize("changes", [{"limits": LIMITS}, {"arguments": ("x" * 4096,) * 5}], ids=["fuel", "size"])
def test_no_escrow_opens_for_a_job_whose_proof_the_ledger_could_not_check(changes: dict[str, Any]) -> None:
    world = proving_world()
    assert world.status(world.node, stark_order(world, stark_job(world, **changes))) == "demands_unmet"


def test_no_escrow_opens_without_a_verifier_or_with_a_provider_that_does_not_prove() -> None:
    world: World = proving_world(verifier=None)
    assert world.status(world.node, stark_order(world, stark_job(world))) == "terms_mismatch"
    world = proving_world()
    world.stand(world.providers[0], prices=ASKED.proving(()))
    assert world.status(world.node, stark_order(world, stark_job(world))) == "demands_unmet"


def invented(deal: ProvedDeal, member: NodeId, said: ProvedClaim) -> Claim:
    """A claim for an assignment that nobody gave. Beside another claim of the member, it is no equivocation."""
    claim, nowhere = deal.claim_of(member, 1, said.body, said.result), blob_digest(b"no assignment")
    opening = replace(claim.opening, assignment=nowhere)
    sealed = commit_digest(opening.network, nowhere, member, said.body, opening.nonce)
    commit = replace(decode(claim.commit.body, Commit), assignment=nowhere, commit=sealed)
    return claim._replace(commit=deal.sign(member, commit), opening=opening)


def alone(deal: ProvedDeal, claim: Claim, *more: Signed) -> Settle:
    return Settle(deal.world.network, deal.id, (claim.commit, *more), (claim.opening,), b"")


@pytest.mark.parametrize("poster", ["member", "node"])
def test_the_proof_of_one_claim_pays_for_no_other_claim_of_its_member(poster: str) -> None:
    deal = ProvedDeal()
    world, false = deal.world, claim_of(run_with((666,), pc=4, cycles=CYCLES_MAX), b"no proof")
    deal.forced(false)
    true = invented(deal, deal.first, deal.true())
    shown = replace(deal.check(deal.true()), commit=true.commit, opening=true.opening)
    answer = world.status(world.identities[deal.first] if poster == "member" else world.node, shown)
    assert world.status(world.identities[deal.first], alone(deal, deal.signed(false))) == "undecided"
    assert answer == ("not_committed" if poster == "member" else "ok")
    assert world.status(world.node, deal.check(false)) == "ok"
    assert closed(deal) == []


@pytest.mark.slow
def test_a_member_that_was_not_asked_cannot_take_the_price_of_a_forced_round() -> None:
    deal = ProvedDeal()
    world, other = deal.world, deal.members[1]
    deal.forced(deal.true())
    said = deal.true(other)
    claim = invented(deal, other, said)
    shown = replace(deal.check(said), commit=claim.commit, opening=claim.opening)
    answers = [world.status(world.identities[other], value) for value in (shown, alone(deal, claim))]
    assert answers == ["not_committed", "undecided"]


def test_a_checked_claim_is_paid_by_its_forced_round_and_not_by_a_settle_that_no_receipt_explains() -> None:
    deal = ProvedDeal()
    world, member = deal.world, deal.world.identities[deal.first]
    deal.forced(deal.true())
    assert world.status(member, deal.check(deal.true())) == "ok"
    assert world.status(member, alone(deal, deal.signed(deal.true()))) == "undecided"


def test_an_acknowledgement_pays_for_no_dearer_claim_with_the_same_result() -> None:
    deal = ProvedDeal()
    true, member = deal.true(), deal.world.identities[deal.first]
    dearer = replace(true, body=replace(true.body, vote=replace(true.body.vote, fuel_bucket=CYCLES_MAX)))
    settle = alone(deal, invented(deal, deal.first, dearer), deal.ack(deal.signed(true)))
    assert deal.world.status(member, settle) == "undecided"

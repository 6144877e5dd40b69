"""A commitment binds network, assignment, member, body and nonce; changing any of them no longer opens it."""

from __future__ import annotations

import msgspec
import pytest
from tests.support.job_town import Town
from tests.support.ledger.ledger_world import World
from tests.support.values import made, quorum

from quorate.errors import InvalidField
from quorate.model.agreement import Agreement
from quorate.model.claim import ClaimBody
from quorate.receipt.verify import check
from quorate.verify.claims import commit_digest, is_valid_opening

PLAIN = made(Agreement)


def test_an_opening_opens_its_commitment_and_nothing_else_does() -> None:
    world = World()
    deal = world.open()
    claim = deal.claim(deal.members[0])
    assert is_valid_opening(claim.opening, claim.commitment, PLAIN)
    body = claim.opening.body
    changes = {
        "network": b"\x01" * 32,
        "assignment": b"\x01" * 32,
        "member": deal.members[1],
        "nonce": b"\x01" * 32,
        "body": msgspec.structs.replace(body, memory_bucket_bytes=body.memory_bucket_bytes + 1),
    }
    for name, value in changes.items():
        assert not is_valid_opening(msgspec.structs.replace(claim.opening, **{name: value}), claim.commitment, PLAIN), (
            name
        )


def test_the_round_and_agreement_are_bound_through_the_assignment() -> None:
    world = World()
    deal = world.open(terms={"rounds": 2})
    first, second = deal.claim(deal.members[0], 1), deal.claim(deal.members[0], 2)
    assert first.opening.assignment != second.opening.assignment
    assert commit_digest(
        world.network, first.opening.assignment, first.member, first.opening.body, first.opening.nonce
    ) != commit_digest(
        world.network, second.opening.assignment, second.member, second.opening.body, second.opening.nonce
    )


# Evidence beside the vote


@pytest.mark.parametrize("attested", [False, True])
def test_a_claim_names_evidence_if_and_only_if_the_agreement_is_attested(attested: bool) -> None:
    deal = World().open()
    plain = deal.claim(deal.members[0])
    body = msgspec.structs.replace(plain.opening.body, evidence=b"\5" * 32)
    claim = deal.claim_of(plain.member, 1, body, plain.result)
    terms = made(Agreement, attested=attested)
    assert is_valid_opening(plain.opening, plain.commitment, terms) is not attested
    assert is_valid_opening(claim.opening, claim.commitment, terms) is attested


def test_the_ledger_refuses_a_claim_with_evidence_that_nobody_asked_for() -> None:
    world = World()
    deal = world.open()
    claims = [deal.claim(member) for member in deal.members[:3]]
    body = msgspec.structs.replace(claims[0].opening.body, evidence=b"\5" * 32)
    claims[0] = deal.claim_of(claims[0].member, 1, body, claims[0].result)
    assert world.status(world.node, deal.settle(claims)) == "opening_mismatch"


def test_a_member_with_evidence_that_nobody_asked_for_is_not_counted() -> None:
    town = Town()
    state = town.run(town.job(quorum(3)), {1: "proves"})
    receipt = town.receipt(state)
    first, second = receipt.verdict.rounds
    assert (first.outcome, len(first.silent)) == ("short", 1)
    assert second.outcome == "accepted"
    assert check(receipt, network=town.network).outcome == "valid"


@pytest.mark.parametrize("size", [1, 31])
def test_evidence_is_a_digest_or_nothing(size: int) -> None:
    with pytest.raises(InvalidField, match="0 or 32 bytes"):
        made(ClaimBody, evidence=bytes(size))

"""The rules by which release 0.1.0 drew members, counted their votes and priced their work."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, cast

from quorate.cohort.selection import draw_order, draw_seed
from quorate.crypto.digests import digest, value_digest
from quorate.legacy.values import Agreement, Opening, Prices, Proof, Roster, Tally, Verdict, Vote
from quorate.model.units import Digest, MicroCredits, NodeId
from quorate.verify.verdicts import count

OWN_SEQUENCER = "own-sequencer"  # a job's consent that its own side orders the ledger
# the statuses of a run on which members can agree
VOTABLE = frozenset(
    [
        "success",
        "nonzero_exit",
        "out_of_fuel",
        "memory_limit",
        "output_limit",
        "unreachable",
        "out_of_bounds",
        "division_by_zero",
        "integer_overflow",
        "bad_conversion",
        "indirect_call",
        "aborted",
        "contract_trap",
        "unresolved",
    ]
)


class Fault(Exception):
    """The error that fails a step of the receipt check. Its message states what is wrong."""


def require(holds: bool, sentence: str) -> None:
    if not holds:
        raise Fault(sentence)


def operators(roster: Roster) -> int:
    return len({entry.operator for entry in roster.entries})


def drawn_members(agreement: Agreement, roster: Roster, beacon: bytes) -> tuple[NodeId, ...]:
    """Return the members that may be assigned the job, in draw order: the first provider of each operator."""
    firsts: dict[str, NodeId] = {}
    # The current `draw_order` is unchanged since 0.1.0, and works on an old roster.
    for entry in draw_order(cast(Any, roster), draw_seed(value_digest(agreement), beacon)):
        firsts.setdefault(entry.operator, entry.provider)
    return tuple(firsts.values())[: agreement.rounds * places(agreement.proof) + agreement.reserves]


def threshold(proof: Proof) -> int:
    return proof.threshold or (7 * proof.replicas + 9) // 10


def needed(proof: Proof, width: int) -> int:
    """Return how many of a round's `width` members must agree."""
    if proof.method == "quorum":
        return threshold(proof)
    return width


def audited(proof: Proof, audit_seed: bytes, first_commitment: bytes) -> bool:
    """Return whether a second provider must rerun this claim. One in `one_in` is chosen, unpredictably to its maker."""
    if proof.method != "rerun":
        return False
    return int.from_bytes(digest("audit", audit_seed, first_commitment), "big") % proof.one_in == 0


def width_of(proof: Proof, number: int, audit_seed: bytes, first_commitment: bytes) -> int:
    """Return a round's number of members. For "rerun", it is two after a split or for an audited claim, or else one."""
    if proof.method != "rerun":
        return proof.replicas
    return 2 if number > 1 or audited(proof, audit_seed, first_commitment) else 1


def vote_of(opening: Opening) -> Vote | None:
    """Return the vote of an opening, or None if it reports a failure. Failures never count as agreement."""
    vote = opening.body.vote
    return vote if vote.status in VOTABLE else None


def tally(
    number: int, members: Sequence[NodeId], openings: Mapping[NodeId, Opening], proof: Proof, width: int
) -> Tally:
    """Count the votes of a round. `members` are those of its RoundClose, in that order."""
    votes = {member: vote_of(openings[member]) for member in members if member in openings}
    result = count(votes, width, needed(proof, width))
    return Tally(
        round=number,
        outcome="accepted" if result.outcome == "accepted" else "split" if result.outcome == "split" else "short",
        agreed=result.agreed,
        dissented=result.dissented,
        failed=result.failed,
        silent=tuple(member for member in members if member not in openings),
    )


def verdict_of(
    agreement: Agreement, agreement_id: Digest, tallies: Sequence[Tally], vote: Vote | None, reexecuted: bool
) -> Verdict:
    """Return the verdict for these tallies. `vote` is the accepted vote of the last tally, or None."""
    proof = agreement.proof
    rule = {
        "quorum": f"quorum: {threshold(proof)} of {proof.replicas} equal claims",
        "rerun": f"rerun: 1 claim, 1 in {proof.one_in} re-executed",
        "trust": "trust: 1 signed claim",
    }[proof.method]
    return Verdict(
        network=agreement.network,
        agreement=agreement_id,
        accepted=vote is not None,
        vote=vote,
        rule=rule,
        reason="" if vote is not None else "no outcome reached the threshold",
        reexecuted=reexecuted,
        rounds=tuple(tallies),
    )


MEGA_FUEL = 10**6
RERUN_PLACES = 2  # the members of one round that can be paid under "rerun"


def price(prices: Prices, fuel_bucket: int) -> MicroCredits:
    """Return the price of a run that used `fuel_bucket` fuel, rounded up to whole millions."""
    return MicroCredits(prices.base_micro + prices.per_mega_fuel_micro * -(-fuel_bucket // MEGA_FUEL))


def member_pay(prices: Prices, fuel_bucket: int, price_max_micro: int) -> MicroCredits:
    """Return the payment to one agreeing member."""
    return MicroCredits(min(price(prices, fuel_bucket), price_max_micro))


def attempt_pay(prices: Prices, attempt_max_micro: int) -> MicroCredits:
    """Return the fee for one valid opening in a round without a quorum."""
    return MicroCredits(min(prices.attempt_micro, attempt_max_micro))


def places(proof: Proof) -> int:
    """Return the most members of one round that can be paid. For "rerun" it is two, as the claim may be audited."""
    return RERUN_PLACES if proof.method == "rerun" else proof.replicas


def spend_at_most(terms: Agreement) -> MicroCredits:
    """Return the most that the requester can owe: the full price for each member, and attempt fees for all rounds."""
    width = places(terms.proof)
    return MicroCredits(width * terms.price_max_micro + width * terms.rounds * terms.attempt_max_micro)


def escrow_micro(terms: Agreement) -> MicroCredits:
    """Return the amount of the escrow: `spend_at_most` plus the requester's refundable bond."""
    return MicroCredits(spend_at_most(terms) + terms.bond_micro)

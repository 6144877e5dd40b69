"""How release 0.1.0 drew members, counted their votes and priced their work."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, cast

from quorate.cohort.selection import draw_order, draw_seed
from quorate.crypto.digests import digest, value_digest
from quorate.legacy.values import Agreement, Opening, Prices, Proof, Roster, Tally, Verdict, Vote
from quorate.model.units import Digest, MicroCredits, NodeId
from quorate.verify.verdicts import count

OWN_SEQUENCER = "own-sequencer"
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
    """Ends a step: the sentence says what does not hold."""


def require(holds: bool, sentence: str) -> None:
    if not holds:
        raise Fault(sentence)


def operators(roster: Roster) -> int:
    return len({entry.operator for entry in roster.entries})


def drawn_members(agreement: Agreement, roster: Roster, beacon: bytes) -> tuple[NodeId, ...]:
    """Who may be asked, in the order of the draw: the first provider of each operator."""
    firsts: dict[str, NodeId] = {}
    # The draw is still the same, and reads only the weights.
    for entry in draw_order(cast(Any, roster), draw_seed(value_digest(agreement), beacon)):
        firsts.setdefault(entry.operator, entry.provider)
    return tuple(firsts.values())[: agreement.rounds * places(agreement.proof) + agreement.reserves]


def threshold(proof: Proof) -> int:
    return proof.threshold or (7 * proof.replicas + 9) // 10


def needed(proof: Proof, width: int) -> int:
    """How many of `width` places must agree."""
    if proof.method == "quorum":
        return threshold(proof)
    return width


def audited(proof: Proof, audit_seed: bytes, first_commitment: bytes) -> bool:
    """Whether the claim with this commitment is to be re-executed by another provider: one in N, unpredictable to its
    maker (R13)."""
    if proof.method != "rerun":
        return False
    return int.from_bytes(digest("audit", audit_seed, first_commitment), "big") % proof.one_in == 0


def width_of(proof: Proof, number: int, audit_seed: bytes, first_commitment: bytes) -> int:
    """The width of round `number`: K; for a re-run one, or two when the first claim is audited and in every round after
    a split."""
    if proof.method != "rerun":
        return proof.replicas
    return 2 if number > 1 or audited(proof, audit_seed, first_commitment) else 1


def vote_of(opening: Opening) -> Vote | None:
    """The vote of an opening, None when it reports a failure: failures never agree with anything."""
    vote = opening.body.vote
    return vote if vote.status in VOTABLE else None


def tally(
    number: int, members: Sequence[NodeId], openings: Mapping[NodeId, Opening], proof: Proof, width: int
) -> Tally:
    """How a round ended: `members` are those of its RoundClose, in its order."""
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
    """`vote` is the accepted one: the last tally is then `accepted`."""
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
RERUN_PLACES = 2


def price(prices: Prices, fuel_bucket: int) -> MicroCredits:
    """What a run that used `fuel_bucket` costs: every 10^6 fuel begun counts."""
    return MicroCredits(prices.base_micro + prices.per_mega_fuel_micro * -(-fuel_bucket // MEGA_FUEL))


def member_pay(prices: Prices, fuel_bucket: int, price_max_micro: int) -> MicroCredits:
    """What one agreeing member is paid."""
    return MicroCredits(min(price(prices, fuel_bucket), price_max_micro))


def attempt_pay(prices: Prices, attempt_max_micro: int) -> MicroCredits:
    """What one valid opening earns in a round without a quorum."""
    return MicroCredits(min(prices.attempt_micro, attempt_max_micro))


def places(proof: Proof) -> int:
    """Most members of one round that can be owed something: K, and two for a re-run, whose claim may be re-executed."""
    return RERUN_PLACES if proof.method == "rerun" else proof.replicas


def spend_at_most(terms: Agreement) -> MicroCredits:
    """What the requester can be made to pay: every place at its price, and the attempt fees of all rounds. A budget
    must cover it."""
    width = places(terms.proof)
    return MicroCredits(width * terms.price_max_micro + width * terms.rounds * terms.attempt_max_micro)


def escrow_micro(terms: Agreement) -> MicroCredits:
    """What the ledger takes from the requester's balance: `spend_at_most` and the requester's own bond, which comes
    back."""
    return MicroCredits(spend_at_most(terms) + terms.bond_micro)

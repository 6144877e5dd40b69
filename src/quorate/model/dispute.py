"""A dispute, in which a jury that the ledger draws runs a settled job again (docs/adr/evidence.md)."""

from typing import Annotated

import msgspec

from quorate.model.claim import Vote
from quorate.model.demands import Proof
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import (
    COHORT_MAX,
    DIGEST_BYTES,
    KIB,
    Bytes32,
    Count,
    Hash,
    Job32,
    Members,
    Micro,
    Ms,
    Node,
    Word,
)

JOB_BYTES_MAX = 16 * KIB
"""The ledger keeps the body of a job up to this size, so that anybody can copy it. Only long arguments make a
job larger."""


class Dispute(Part, frozen=True):
    """The disputed result, as stated in a jury's job. The ledger opens the jury's escrow only if all fields are true.
    `members` agreed on the result with this `status` and `tag`. A contract sees `sender` as its caller. The accounts in
    `harmed` get what remains of the bonds after the jury is paid. Each member risks `surety_micro` in addition to the
    network's bond. For a sealed job, `core` is the digest of the `JobCore` to which its input is sealed.
    """

    job: Job32
    agreement: Hash
    sender: Node
    status: Word
    tag: Bytes32  # the hash of the output, as in a `Vote`
    members: Members
    harmed: Members
    surety_micro: Annotated[Count, Since(10)] = 0
    core: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES), Since(10)] = b""

    def is_refuted_by(self, vote: Vote) -> bool:
        """Return whether `vote` has another result. Log and fuel are ignored: a correct result never costs a bond."""
        # The only member of a segment may return its files when the fuel runs out, whereas a jury returns none.
        if vote.link and len(self.members) == 1 and vote.status == "out_of_fuel":
            return vote.status != self.status
        return (vote.status, vote.tag) != (self.status, self.tag)


class Case(Part, frozen=True):
    """A job that can be disputed until `until_ms`, and the terms of its jury. `job` is the encoded job. `holders` are
    the nodes that should have its program and input. No possible juror charges more than `price_max_micro` for a run,
    or more than `attempt_max_micro` as its attempt fee."""

    job: Annotated[bytes, msgspec.Meta(max_length=JOB_BYTES_MAX)]
    dispute: Dispute
    proof: Proof
    engine: Word
    price_max_micro: Micro
    attempt_max_micro: Micro
    holders: Members
    until_ms: Ms


class AskCase(Value, frozen=True, tag="ask_case"):
    """A node's request to the ledger to find out whether a job can be disputed."""

    network: Hash
    job: Job32


class CaseNews(Value, frozen=True, tag="case_news"):
    """The ledger's response to `AskCase`. Without a `case`, `status` and `detail` give the reason to refuse a jury."""

    network: Hash
    job: Job32
    status: Word
    detail: Word
    case: Case | None


class AskExhibits(Value, frozen=True, tag="ask_exhibits"):
    """A notice to the node of a public job that the sender is about to download its program and input, for a jury."""

    network: Hash
    job: Job32


class RestoredScore(Part, frozen=True):
    """The new `score` of the operator of `account`, after an appeal has cleared that account."""

    account: Node
    score: Count


class Refuted(Value, frozen=True, tag="refuted"):
    """Ledger event: the job `jury`, with `jurors` members, got a different result from `job`. The `members` that had
    agreed on the original result lost `lost_micro` in total. The jury's settlement lists the payments. If `job` was
    itself a jury, `restored` lists the accounts that it had wrongly refuted."""

    network: Hash
    job: Job32
    jury: Job32
    jurors: Count
    members: Members
    lost_micro: Micro
    restored: Annotated[tuple[RestoredScore, ...], msgspec.Meta(max_length=COHORT_MAX)]
    height: Count
    time_ms: Ms

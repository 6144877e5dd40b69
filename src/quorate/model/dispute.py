"""A dispute: a settled job runs once more, before a jury that the ledger draws (docs/adr/evidence.md)."""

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
    """What the job of a jury disputes. The ledger opens its escrow only if all of this is true. `members` agreed on the
    result with this `status` and `tag`. A contract sees `sender` as its caller. The `harmed` get what is left of the
    bonds when the jury is paid. Each member has `surety_micro` at stake above the bond of the network. The input of a
    sealed job is sealed to the digest of its `core`."""

    job: Job32
    agreement: Hash
    sender: Node
    status: Word
    tag: Bytes32
    members: Members
    harmed: Members
    surety_micro: Annotated[Count, Since(10)] = 0
    core: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES), Since(10)] = b""

    def is_refuted_by(self, vote: Vote) -> bool:
        """Log and fuel do not count: nobody loses a bond for the right result."""
        return (vote.status, vote.tag) != (self.status, self.tag)


class Case(Part, frozen=True):
    """A job that can be disputed until `until_ms`, and the terms of its jury. `job` is its body. `holders` should have
    its program and its input. No possible juror asks for more than the two prices."""

    job: Annotated[bytes, msgspec.Meta(max_length=JOB_BYTES_MAX)]
    dispute: Dispute
    proof: Proof
    engine: Word
    price_max_micro: Micro
    attempt_max_micro: Micro
    holders: Members
    until_ms: Ms


class AskCase(Value, frozen=True, tag="ask_case"):
    """A node asks the ledger whether a job can be disputed."""

    network: Hash
    job: Job32


class CaseNews(Value, frozen=True, tag="case_news"):
    """The ledger's answer. Without a `case`, `status` and `detail` say why it would refuse a jury."""

    network: Hash
    job: Job32
    status: Word
    detail: Word
    case: Case | None


class AskExhibits(Value, frozen=True, tag="ask_exhibits"):
    """A node tells the node of a public job that it is about to download the program and the input, for a jury."""

    network: Hash
    job: Job32


class RestoredScore(Part, frozen=True):
    """An appeal has cleared `account`. Its operator now has this `score`."""

    account: Node
    score: Count


class Refuted(Value, frozen=True, tag="refuted"):
    """Ledger event: the job `jury`, with `jurors` members, had another result than `job`. The `members` that had agreed
    on that one lost `lost_micro` together. The settlement of the jury has the payments. If `job` was itself a jury,
    `restored` has those whom it had refuted for the right result."""

    network: Hash
    job: Job32
    jury: Job32
    jurors: Count
    members: Members
    lost_micro: Micro
    restored: Annotated[tuple[RestoredScore, ...], msgspec.Meta(max_length=COHORT_MAX)]
    height: Count
    time_ms: Ms

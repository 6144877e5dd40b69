"""The control messages among the three parties of a job on secret shares, and their reports to the client."""

from typing import Annotated, Literal

import msgspec

from quorate.model.job_parts.mpc_plan import STUDY_PROTOCOL
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import KIB, Bytes32, Count, Hash

PLACES = (1, 2, 3)  # the numbers of the three parties
TWO_CAN_READ = "Any two of them together could read your data."
MARK_BYTES = 16  # a mark is the start of a message's digest
MARKED_ROUNDS_MAX = 900
"""A record has message digests (marks) for at most this many rounds, so that it fits into a log."""
_Marks = Annotated[bytes, msgspec.Meta(max_length=MARK_BYTES * MARKED_ROUNDS_MAX)]
PartyStage = Literal["queued", "ready", "done", "failed"]
SessionFault = Literal[
    "", "check", "garbled", "other_plan", "silent", "absent", "stalled", "left", "attempts", "worker"
]
FAULTS: dict[SessionFault, str] = {
    "": "finished",
    "check": "found shares that do not fit together",
    "garbled": "got a cut, repeated or altered frame from {peer}",
    "other_plan": "was greeted with another plan by {peer}",
    "silent": "heard nothing from {peer} for 5 s",
    "absent": "waited for {peer} until the transfer clock was nearly over",
    "stalled": "waited for {peer} until the run limit",
    "left": "stopped because {peer} had stopped",
    "attempts": "began three times, and was interrupted each time",
    "worker": "could not compute: its worker ended, or was too slow",
}
"""The text for each error code, to follow the name of a party."""


class Greeting(Value, frozen=True, tag="greeting"):
    """A party's status, sent to each peer on every change and every second, under the seed that the two share. `frames`
    counts the data frames sent to this peer in this attempt, so that a loss can be detected."""

    size_max = KIB

    plan: Hash
    attempt: Count
    nonce: Bytes32
    stage: PartyStage
    frames: Count


class LineRecord(Part, frozen=True):
    """The first 16 bytes of the digest of each message to and from one peer, round by round."""

    sent: _Marks
    received: _Marks


class SessionRecord(Value, frozen=True, tag="session_record"):
    """One party's report of its last attempt, which is the sealed log of its claim. `peer` is the party (1 to 3) that
    the error `fault` refers to, or 0. `nonces` and `lines` are in party order, and empty if no attempt began.
    `out_of_range` is the number of the plan's input that has failed its range check."""

    size_max = 60 * KIB

    fault: SessionFault
    peer: Annotated[int, msgspec.Meta(ge=0, le=3)]
    nonces: Annotated[tuple[Bytes32, ...], msgspec.Meta(max_length=3)]
    lines: Annotated[tuple[LineRecord, ...], msgspec.Meta(max_length=2)]
    rounds: Count
    sent_bytes: Count
    out_of_range: Annotated[Count | None, Since(STUDY_PROTOCOL)] = None

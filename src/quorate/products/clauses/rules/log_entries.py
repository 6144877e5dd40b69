"""The entry types of an agent's audit log. Cases write them; the index, exports and witnesses read them.

An entry is one line of JSON with sorted keys, so that any language can parse it. It never holds a document or personal
data. It refers to a stored file by its SHA-256, and to a private value by a salted digest.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.errors import BrokenLog, InvalidField, TooLarge

ENTRY_BYTES_MAX = 65_535
"""The limit exists because a batch of stored entries encodes each length in two bytes."""

FileName: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")]
"""The SHA-256 of a file that is stored next to the log."""


def file_name(content: bytes) -> FileName:
    return hashlib.sha256(content).hexdigest()


class _Fields(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    pass


class EntryLabels(_Fields, frozen=True, kw_only=True):
    """The labels by which an entry can be searched. `clause` is name@version, and `model` is the step's program. A
    label that does not apply must be "-", so that a forgotten label is detected."""

    clause: str
    region: str
    domain: str
    risk: str
    model: str

    def __post_init__(self) -> None:
        for name in self.__struct_fields__:
            if not getattr(self, name):
                raise InvalidField(
                    f"the label {name} is missing from an audit log entry",
                    field=f"labels.{name}",
                    fix='set the label, or use "-" if it does not apply',
                )


NO_LABELS = EntryLabels(clause="-", region="-", domain="-", risk="-", model="-")


class _Entry(_Fields, frozen=True, kw_only=True, tag_field="kind"):
    at_ms: int
    labels: EntryLabels


class _OfCase(_Entry, frozen=True, kw_only=True):
    case: str
    attempt: int


class _OfStep(_OfCase, frozen=True, kw_only=True):
    step: str


class LogOpened(_Entry, frozen=True, kw_only=True, tag="log"):
    """Entry 0. `key` verifies the log's checkpoints. `binding` is the owner's signature of origin, key and network."""

    origin: str  # the log's name in its checkpoints
    key: str
    network: str
    owner: str
    binding: FileName


class TextPublished(_Entry, frozen=True, kw_only=True, tag="published"):
    """A clause, policy or emergency order was published. `envelope` is its signed file, `digest` the text's hash."""

    text: Literal["clause", "policy", "order"]
    name: str
    version: int
    digest: FileName
    envelope: FileName


class TextWithdrawn(_Entry, frozen=True, kw_only=True, tag="withdrawn"):
    digest: FileName


class EventReceived(_Entry, frozen=True, kw_only=True, tag="event"):
    """A signed event that started no case. A `conflict` has the id of an earlier event but different content."""

    source: str
    event_id: str
    envelope: FileName
    outcome: Literal["not met", "conflict"]


class CaseStarted(_OfCase, frozen=True, kw_only=True, tag="started"):
    """A case started. `clause` is the digest of the clause's text. `event` is the sender's signed event, or one that
    the agent created for another trigger. `takes_over` is present only if the case replaces a failed case."""

    clause: FileName
    trigger: Literal["event", "schedule", "after", "forecast"]
    source: str
    event_id: str
    event: FileName
    takes_over: FileName | msgspec.UnsetType = msgspec.UNSET


class StepJudged(_OfStep, frozen=True, kw_only=True, tag="decision"):
    """A policy decision on a step. `policies` are the digests of the policies in force, and `question` is their input.
    `left_out` counts the providers that each rule rejected. `credentials` are those that the step relied on. `policy`
    is the name@version that contains `rule`. `shadow` holds the decisions of trial policies, which enforce nothing."""

    allowed: bool
    rule: str
    policies: tuple[FileName, ...]
    question: FileName
    providers: int
    left_out: dict[str, int]
    credentials: tuple[FileName, ...]
    policy: str = ""
    shadow: tuple[str, ...] = ()


class StepInput(_Fields, frozen=True, kw_only=True):
    """One input file of a step. `source` is its origin as written in the clause. If `salted`, the digest covers a salt
    and the content, and the stored file with that name holds both."""

    name: str
    source: str
    digest: FileName
    salted: bool


class StepSubmitted(_OfStep, frozen=True, kw_only=True, tag="submitted"):
    """A step's job was submitted. For a sealed job, `opening` is a private file with the salt of its input commitment
    (`JobKeys.secret.salt`), with which a reader can verify that the job received exactly these inputs."""

    job: str
    program: FileName
    private: bool
    inputs: tuple[StepInput, ...]
    opening: FileName | None = None


class StepVoted(_OfStep, frozen=True, kw_only=True, tag="vote"):
    """A step's job ended. Only a `verified` step has an `output`, which is salted if the step is private (see
    `step_files.KeptOutput`). `proof` is present only for a verified step with the proof method stark."""

    job: str
    verified: bool
    agreed: int
    asked: int  # the members of the last round: those that agreed, dissented, failed or were silent
    receipt: FileName | None
    output: FileName | None
    reason: str
    proof: FileName | msgspec.UnsetType = msgspec.UNSET


class StepLate(_OfStep, frozen=True, kw_only=True, tag="late"):
    due_ms: int


class StepObjected(_OfStep, frozen=True, kw_only=True, tag="objection"):
    """A witness objected to a step. `envelope` is the signed objection."""

    witness: str
    rule: str
    envelope: FileName


class PaymentAsked(_OfStep, frozen=True, kw_only=True, tag="owed"):
    """A payment that the witnesses are asked to approve. The contract pays once for each `event`."""

    contract: str
    event: str
    to: str
    amount_micro: int
    trail: str  # see `trail_of`


class PaymentApproved(_OfStep, frozen=True, kw_only=True, tag="approval"):
    witness: str
    job: str
    receipt: FileName


class PaymentMade(_OfStep, frozen=True, kw_only=True, tag="payment"):
    """A payment was made. `job` is the approval call that transferred the money."""

    job: str
    to: str
    amount_micro: int


class CaseEnded(_OfCase, frozen=True, kw_only=True, tag="ended"):
    end: Literal["done", "paid", "not met", "denied", "stopped", "failed"]
    reason: str


class CaseRewound(_OfStep, frozen=True, kw_only=True, tag="rewound"):
    """A case was rewound. `attempt` is the number of the new attempt, which starts at `step`."""

    reason: str


class FileDeleted(_Entry, frozen=True, kw_only=True, tag="deletion"):
    file: FileName
    reason: str


Entry: TypeAlias = (
    LogOpened
    | TextPublished
    | TextWithdrawn
    | EventReceived
    | CaseStarted
    | StepJudged
    | StepSubmitted
    | StepVoted
    | StepLate
    | StepObjected
    | PaymentAsked
    | PaymentApproved
    | PaymentMade
    | CaseEnded
    | CaseRewound
    | FileDeleted
)

_ENCODER = msgspec.json.Encoder(order="sorted")
_DECODER: msgspec.json.Decoder[Entry] = msgspec.json.Decoder(Entry)


def entry_bytes(entry: Entry) -> bytes:
    data = _ENCODER.encode(entry)
    if len(data) > ENTRY_BYTES_MAX:
        raise TooLarge(
            f"a log entry of {len(data):,} bytes is too large", field="entry", limit=f"{ENTRY_BYTES_MAX:,} bytes"
        )
    return data


def entry_of(data: bytes) -> Entry:
    """Parse an entry. Only the canonical encoding is accepted, so that all readers interpret it the same way."""
    try:
        entry = _DECODER.decode(data)
    except (msgspec.DecodeError, InvalidField, UnicodeDecodeError, RecursionError) as error:
        raise BrokenLog(f"the audit log entry cannot be parsed: {error}", field="entry") from None
    if _ENCODER.encode(entry) != data:
        raise BrokenLog(
            "the audit log entry is not in canonical form (the exact bytes that Quorate writes)", field="entry"
        )
    return entry


def trail_of(entries: Iterable[bytes]) -> str:
    """Return the trail: one digest of a case's entries in order. A witness's approval is bound to this digest."""
    return file_name(b"".join(hashlib.sha256(entry).digest() for entry in entries))

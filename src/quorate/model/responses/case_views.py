"""Views of an agent, its signed texts and its cases, and the requests of its owner."""

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.runs.workspace import RunFiles
from quorate.model.serialization.codec import Value
from quorate.model.units import MIB, Small

TextKind: TypeAlias = Literal["clause", "policy", "order"]
CaseStanding: TypeAlias = Literal["waiting", "open", "owed", "done", "paid", "not met", "denied", "stopped", "failed"]
TextState: TypeAlias = Literal["stands", "replaced", "withdrawn", "expired"]
CASE_GOES_ON = ("waiting", "open", "owed")


class AgentView(msgspec.Struct, frozen=True):
    """`owner` is the account that pays for the steps. `entries` is the size of the log."""

    name: str
    owner: str
    texts: Small
    cases_waiting: Small
    cases_open: Small
    cases_owed: Small
    entries: int


class TextOrder(Value, frozen=True, tag="text_order"):
    """A signed text as a DSSE envelope, with the programs and data files that it names."""

    size_max = 64 * MIB
    envelope: Annotated[bytes, msgspec.Meta(max_length=MIB)]
    files: RunFiles


class TextView(msgspec.Struct, frozen=True):
    """A published text. `digest` is the SHA-256 of `text`. `signers` of its `authorities` have signed, and `needed`
    had to. `waits_for` says what starts the cases of a clause. A list leaves `text` empty."""

    kind: TextKind
    name: str
    version: int
    digest: str
    state: TextState
    published_ms: int
    signers: tuple[str, ...]
    authorities: tuple[str, ...]
    needed: Small
    waits_for: str = ""
    text: str = ""
    warnings: tuple[str, ...] = ()


class TextList(msgspec.Struct, frozen=True):
    texts: tuple[TextView, ...]


class EventEffect(msgspec.Struct, frozen=True):
    """What an event has done under one clause. `reading` is what its condition has compared. `case` is empty if the
    condition was not met."""

    clause: str
    outcome: Literal["started", "known", "not met"]
    case: str
    reading: str
    short: str = ""


class EventAnswer(msgspec.Struct, frozen=True):
    source: str
    id: str
    effects: tuple[EventEffect, ...]


class CaseLine(msgspec.Struct, frozen=True):
    """One line of a case's story: its trigger, a decision of policy, a step or a payment. `what` is the finding, and
    `how` says who stands behind it. A line that is not `final` will still change. Only a step that is
    `verified` has a finding."""

    kind: Literal["trigger", "policy", "step", "payment", "late", "objection", "rewind"]
    name: str
    what: str
    how: str
    attempt: Small
    final: bool = True
    job: str = ""
    verified: bool = False


class CaseView(msgspec.Struct, frozen=True):
    """One event under one clause. `short` is the shortest beginning of its id that names only this case.
    `clause` is name@version. `step` is the one in progress, or the last one. `changes`
    grows with each change. `entries` are the indexes of its entries in the log. A list leaves `lines` and `entries`
    empty."""

    case: str
    short: str
    clause: str
    clause_digest: str
    source: str
    event_id: str
    state: CaseStanding
    reason: str
    step: str
    attempt: Small
    priority: Small
    started_ms: int
    ended_ms: int
    paid_micro: int
    changes: int
    lines: tuple[CaseLine, ...] = ()
    entries: tuple[int, ...] = ()

    @property
    def ended(self) -> bool:
        return self.state not in CASE_GOES_ON


class CaseList(msgspec.Struct, frozen=True):
    """Cases that owe money come first, then the newest. `more` says that the limit has left some out."""

    cases: tuple[CaseView, ...]
    more: bool


class TakeoverOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`case` is the one that has failed."""

    case: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{4,64}$")]


class RewindOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`attempt` is the one that the caller has seen, so that a repeated order does not rewind twice."""

    case: str
    attempt: Small
    step: str
    reason: Annotated[str, msgspec.Meta(min_length=1, max_length=500)]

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
    """An agent's status. `owner` is the account that pays for the steps. `entries` is the size of the audit log."""

    name: str
    owner: str
    texts: Small  # the signed texts in force, such as clauses and policies
    cases_waiting: Small
    cases_open: Small
    cases_owed: Small  # cases with a payment that is requested but not made yet
    entries: int


class TextOrder(Value, frozen=True, tag="text_order"):
    """A signed text as a DSSE envelope, with the programs and data files that it names."""

    size_max = 64 * MIB
    envelope: Annotated[bytes, msgspec.Meta(max_length=MIB)]
    files: RunFiles


class TextView(msgspec.Struct, frozen=True):
    """A published clause, policy or emergency order. `digest` is the SHA-256 of `text`, which is empty in lists. Of the
    keys that may sign it (`authorities`), `signers` did; `needed` were required. `waits_for` is a clause's trigger."""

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
    """The effect of an event under one clause. `reading` is the value that the clause's condition compared. `case` is
    empty if the condition was not met."""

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
    """One line of a case's history: its trigger, a policy decision, a step or a payment. `what` is the result, and
    `how` describes who vouches for it. A line that is not `final` will still change. A step has a result only if it is
    `verified`."""

    kind: Literal["trigger", "policy", "step", "payment", "late", "objection", "rewind"]
    name: str
    what: str
    how: str
    attempt: Small
    final: bool = True
    job: str = ""
    verified: bool = False


class CaseView(msgspec.Struct, frozen=True):
    """One run of a clause for one event. `short` is the shortest unique prefix of the case's id. `clause` is
    name@version. `step` is the current or last step. `changes` increases with each change. `entries` are the indexes of
    the case's entries in the log. In a list of cases, `lines` and `entries` are empty."""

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
    """A list of cases: first those that owe money, then the newest. `more` means that the limit cut the list short."""

    cases: tuple[CaseView, ...]
    more: bool


class TakeoverOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to start the event of the failed `case` again, under the current version of its clause."""

    case: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{4,64}$")]


class RewindOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to rewind a case to `step`. It names the current `attempt`, so that a retry does not rewind twice."""

    case: str
    attempt: Small
    step: str
    reason: Annotated[str, msgspec.Meta(min_length=1, max_length=500)]

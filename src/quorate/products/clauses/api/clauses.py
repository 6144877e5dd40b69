"""The verbs for signed texts, events and cases. The agent answers them, and the node relays them."""

from __future__ import annotations

from typing import Annotated, Literal, Protocol, TypeAlias

import msgspec

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.registry import AGENT, Caller, Scope, verb
from quorate.model.case_views import (
    AgentView,
    CaseList,
    CaseStanding,
    CaseView,
    EventAnswer,
    RewindOrder,
    TextKind,
    TextList,
    TextOrder,
    TextView,
)

CASE_WAIT_MS_MAX = 30_000
CaseWord: TypeAlias = Annotated[
    str, msgspec.Meta(pattern="^[0-9a-f]{4,64}$", description="The id of a case, or at least four of its first digits.")
]


class TextName(Parameters, frozen=True):
    """A name stands for its newest version. `name@version` names an older one."""

    name: Annotated[str, msgspec.Meta(min_length=1, max_length=96)]
    kind: TextKind = "clause"


class CaseName(Parameters, frozen=True):
    """The answer waits up to `wait_ms` until the case has more `changes` than these, or has ended."""

    case: CaseWord
    changes: Annotated[int, msgspec.Meta(ge=0, le=2**53 - 1)] = 0
    wait_ms: Annotated[int, msgspec.Meta(ge=0, le=CASE_WAIT_MS_MAX)] = 0


class CaseFilter(Parameters, frozen=True):
    """`clause` is a name, or name@version."""

    clause: Annotated[str, msgspec.Meta(max_length=96)] = ""
    state: Literal["any", CaseStanding] = "any"
    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 50


class ClauseDesk(Protocol):
    def state(self) -> AgentView: ...

    async def publish(self, caller: Caller, order: TextOrder) -> TextView: ...

    def texts(self) -> TextList: ...

    def text(self, ask: TextName) -> TextView: ...

    async def withdraw(self, ask: TextName) -> TextView: ...

    async def take_event(self, envelope: bytes) -> EventAnswer: ...

    async def cases(self, ask: CaseFilter) -> CaseList: ...

    async def case(self, caller: Caller, ask: CaseName) -> CaseView: ...

    async def rewind(self, caller: Caller, order: RewindOrder) -> CaseView: ...


@verb("GET", "/v1/agent", Scope.CLAUSES_READ, role=AGENT)
async def agent_state(desk: ClauseDesk, caller: Caller, ask: None) -> AgentView:
    """Whose the agent is, and how many cases it has in hand."""
    return desk.state()


@verb("POST", "/v1/texts", Scope.CLAUSES_WRITE, role=AGENT, weight=10)
async def publish_text(desk: ClauseDesk, caller: Caller, ask: TextOrder) -> TextView:
    """Lets a signed clause, policy or emergency order stand. A higher version replaces a lower one. A policy or
    an order binds the whole node, so it needs the scope node:operate too."""
    return await desk.publish(caller, ask)


@verb("GET", "/v1/texts", Scope.CLAUSES_READ, role=AGENT)
async def list_texts(desk: ClauseDesk, caller: Caller, ask: None) -> TextList:
    """The newest version of each clause, policy and order."""
    return desk.texts()


@verb("GET", "/v1/texts/{name}", Scope.CLAUSES_READ, role=AGENT)
async def show_text(desk: ClauseDesk, caller: Caller, ask: TextName) -> TextView:
    """One text as it was signed."""
    return desk.text(ask)


@verb("DELETE", "/v1/texts/{name}", Scope.CLAUSES_WRITE, role=AGENT)
async def withdraw_text(desk: ClauseDesk, caller: Caller, ask: TextName) -> TextView:
    """Ends a clause. Its open cases go on to their end. A policy or an order ends only by a higher version."""
    return await desk.withdraw(ask)


@verb("POST", "/v1/clause-events", Scope.PUBLIC, role=AGENT)
async def send_event(desk: ClauseDesk, caller: Caller, ask: bytes) -> EventAnswer:
    """Takes a CloudEvent in a DSSE envelope. Its signature is its permit. The same event never starts a second case."""
    return await desk.take_event(ask)


@verb("GET", "/v1/cases", Scope.CLAUSES_READ, role=AGENT, weight=5)
async def list_cases(desk: ClauseDesk, caller: Caller, ask: CaseFilter) -> CaseList:
    """The cases that owe money, then the newest."""
    return await desk.cases(ask)


@verb("GET", "/v1/cases/{case}", Scope.CLAUSES_READ, role=AGENT)
async def show_case(desk: ClauseDesk, caller: Caller, ask: CaseName) -> CaseView:
    """The story of one case. It shows what sealed steps have found, if the policy lets the caller read that."""
    return await desk.case(caller, ask)


@verb("POST", "/v1/rewinds", Scope.CLAUSES_WRITE, role=AGENT)
async def rewind_case(desk: ClauseDesk, caller: Caller, ask: RewindOrder) -> CaseView:
    """Goes on from an earlier step as a new attempt. What was paid stays paid, and only a shortfall is paid again."""
    return await desk.rewind(caller, ask)

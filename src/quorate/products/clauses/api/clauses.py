"""The endpoints for signed texts, events and cases. The node relays their requests to the agent."""

from __future__ import annotations

from typing import Annotated, Literal, Protocol, TypeAlias

import msgspec

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.model.responses.case_views import (
    AgentView,
    CaseList,
    CaseStanding,
    CaseView,
    EventAnswer,
    RewindOrder,
    TakeoverOrder,
    TextKind,
    TextList,
    TextOrder,
    TextView,
)
from quorate.products.clauses.api.agent_relay import RELAY

CASE_WAIT_MS_MAX = 30_000
CaseWord: TypeAlias = Annotated[
    str, msgspec.Meta(pattern="^[0-9a-f]{4,64}$", description="The id of a case, or at least four of its first digits.")
]


class TextName(Parameters, frozen=True):
    """A signed text. A plain `name` selects its newest version, and `name@version` a specific one."""

    name: Annotated[str, msgspec.Meta(min_length=1, max_length=96)]
    kind: TextKind = "clause"


class CaseName(Parameters, frozen=True):
    """A case. The response waits up to `wait_ms` until the case has more than `changes` changes, or has ended."""

    case: CaseWord
    changes: Annotated[int, msgspec.Meta(ge=0, le=2**53 - 1)] = 0
    wait_ms: Annotated[int, msgspec.Meta(ge=0, le=CASE_WAIT_MS_MAX)] = 0


class CaseFilter(Parameters, frozen=True):
    """Filters for the list of cases. `clause` is a name or name@version."""

    clause: Annotated[str, msgspec.Meta(max_length=96)] = ""
    state: Literal["any", CaseStanding] = "any"
    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 50


class ClauseHandler(Protocol):
    def state(self) -> AgentView: ...

    async def publish(self, caller: Caller, order: TextOrder) -> TextView: ...

    def texts(self) -> TextList: ...

    def text(self, request: TextName) -> TextView: ...

    async def withdraw(self, request: TextName) -> TextView: ...

    async def take_event(self, envelope: bytes) -> EventAnswer: ...

    async def cases(self, request: CaseFilter) -> CaseList: ...

    async def case(self, caller: Caller, request: CaseName) -> CaseView: ...

    async def rewind(self, caller: Caller, order: RewindOrder) -> CaseView: ...

    async def take_over(self, caller: Caller, order: TakeoverOrder) -> CaseView: ...


AGENT: ApiRole[ClauseHandler] = ApiRole("agent", RELAY)


@AGENT.endpoint("GET", "/v1/agent", Scope.CLAUSES_READ)
async def agent_state(handler: ClauseHandler, caller: Caller, request: None) -> AgentView:
    """Return the agent's owner, and how many cases are open, waiting or owe a payment."""
    return handler.state()


@AGENT.endpoint("POST", "/v1/texts", Scope.CLAUSES_WRITE, weight=10)
async def publish_text(handler: ClauseHandler, caller: Caller, request: TextOrder) -> TextView:
    """Publish a signed clause, policy or emergency order. A higher version replaces a lower one. A policy or an order
    applies to the whole node, so it also needs the scope node:operate.
    """
    return await handler.publish(caller, request)


@AGENT.endpoint("GET", "/v1/texts", Scope.CLAUSES_READ)
async def list_texts(handler: ClauseHandler, caller: Caller, request: None) -> TextList:
    """List the newest version of each clause, policy and emergency order."""
    return handler.texts()


@AGENT.endpoint("GET", "/v1/texts/{name}", Scope.CLAUSES_READ)
async def show_text(handler: ClauseHandler, caller: Caller, request: TextName) -> TextView:
    """Return one clause, policy or emergency order as it was signed."""
    return handler.text(request)


@AGENT.endpoint("DELETE", "/v1/texts/{name}", Scope.CLAUSES_WRITE)
async def withdraw_text(handler: ClauseHandler, caller: Caller, request: TextName) -> TextView:
    """Withdraw a clause. Its open cases run to their end. A policy or an order can only be replaced by a higher
    version.
    """
    return await handler.withdraw(request)


@AGENT.endpoint("POST", "/v1/clause-events", Scope.PUBLIC)
async def send_event(handler: ClauseHandler, caller: Caller, request: bytes) -> EventAnswer:
    """Submit a CloudEvent in a DSSE envelope. Its signature authorizes the request. The same event never starts a
    second case.
    """
    return await handler.take_event(request)


@AGENT.endpoint("GET", "/v1/cases", Scope.CLAUSES_READ, weight=5)
async def list_cases(handler: ClauseHandler, caller: Caller, request: CaseFilter) -> CaseList:
    """List the cases that owe a payment, followed by the newest cases."""
    return await handler.cases(request)


@AGENT.endpoint("GET", "/v1/cases/{case}", Scope.CLAUSES_READ)
async def show_case(handler: ClauseHandler, caller: Caller, request: CaseName) -> CaseView:
    """Return the history of one case. It includes results of sealed steps if the policy lets the caller read them."""
    return await handler.case(caller, request)


@AGENT.endpoint("POST", "/v1/rewinds", Scope.CLAUSES_WRITE)
async def rewind_case(handler: ClauseHandler, caller: Caller, request: RewindOrder) -> CaseView:
    """Continue a case from an earlier step, as a new attempt. Earlier payments stand, and only a shortfall is paid."""
    return await handler.rewind(caller, request)


@AGENT.endpoint("POST", "/v1/takeovers", Scope.CLAUSES_WRITE)
async def take_over_case(handler: ClauseHandler, caller: Caller, request: TakeoverOrder) -> CaseView:
    """Run the event of a failed case under the newest version of its clause, unless the case has requested a payment.
    The response is the new case. Repeating the request starts nothing.
    """
    return await handler.take_over(caller, request)

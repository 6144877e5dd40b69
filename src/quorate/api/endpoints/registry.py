"""What an endpoint is, who may call it, and the list of all endpoints."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import cached_property, partial
from types import AsyncGeneratorType, SimpleNamespace
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, TypeAlias, TypeVar, cast, get_type_hints

from quorate.access.caller import OWNER as OWNER
from quorate.access.caller import Caller as Caller
from quorate.access.caller import Scope as Scope
from quorate.errors import PolicyRefused, QuorateError
from quorate.model.units import digest_named as digest_named

if TYPE_CHECKING:
    from quorate.node.access.authentication import Authenticator

EVERY_NODE = "node"
"""The role of an endpoint that every process answers. Its handler is the node itself."""
PURSE, CHANNELS, SCORES, SERVICES = "purse", "channels", "scores", "services"
"""The roles of the endpoints for money, scores and services. Every process has their handler too."""
LEAVING = "leaving"
"""The same for endpoints that take a node out of service."""
GATEWAY = "gateway"
"""Only a real process has a gateway."""
RESERVATIONS = "reservations"
FRIENDS = "friends"
"""And for the friends of a node."""
KEYS = "keys"
"""And for the keys of accounts."""
NOTES = "notes"
"""And for notes."""
RELEASES = "releases"
"""And for the releases of members."""
POLICY = "policy"
"""And for its policies."""
ACCESS, REGISTRY = "access", "registry"
"""Every process also has a `Authenticator`, which knows who calls, and a `Registry` with its tokens."""
TENANTS, GRANTS, ISSUER = "tenants", "grants", "issuer"
"""Only a requester's node has tenants, grants and tickets."""
AGENT, RELAY = "agent", "relay"
"""An agent answers every role whose name begins with `agent`. The node has only a relay to it
(`products/clauses/api/agent_relay.py`)."""
LOG, ANCHORS = "agent log", "anchors"
"""The log is a part of the agent. Every node has the handler for anchors."""
AUDIT, RETENTION, RERUN = "agent audit", "agent retention", "agent rerun"
AGENT_EXPORT, AGENT_POLICY, AGENT_CREDENTIALS = "agent export", "agent policy", "agent credentials"
WITNESSES = "agent witnesses"
"""The other parts of an agent. `products/clauses/agent/wiring.py` gives each its handler."""
HEX = re.compile(r"[0-9a-f]+")
JOBS_PER_POINT = 4
"""A question that names many jobs costs more, because the node reads each of them."""
_READING = (Scope.JOBS_READ, Scope.RESULTS_READ)
_NAMING = ("case", "job", "jobs", "digest", "contract", "account", "channel", "name", "tenant", "grant", "object")
_LOGGED = re.compile(r"[A-Za-z0-9._-]{1,64}")

Q = TypeVar("Q")
A = TypeVar("A")


EndpointFunction: TypeAlias = Callable[[Any, Caller, Q], Awaitable[A]]
Handlers: TypeAlias = Mapping[str, Any]
"""The handler of each role that a node has (`api/handlers.py`)."""


class TenantCall(NamedTuple):
    """One call by a tenant. `run` runs the endpoint with a question."""

    handlers: Handlers
    caller: Caller
    verb: Endpoint[Any, Any]
    run: Callable[[Any], Awaitable[Any]]


Guard: TypeAlias = Callable[[TenantCall, Any], Awaitable[Any]]
GUARDS: dict[type, Guard] = {}
"""For each type of question, what checks that its objects are the tenant's and fit its quotas (`authorization.py`)."""


@dataclass(eq=False, repr=False)
class Endpoint(Generic[Q, A]):
    """One endpoint, which takes a `Q` and gives an `A`. `status` is the HTTP status of its answer. A call takes
    `weight` points of the caller's rate."""

    _function: EndpointFunction[Q, A]
    method: str
    path: str
    scope: Scope
    status: int
    role: str
    weight: int

    def __post_init__(self) -> None:
        self.name = self._function.__name__
        self.summary = " ".join((self._function.__doc__ or "").split())

    def permit(self, handlers: Handlers, caller: Caller) -> None:
        """The first check of `call`. An API also makes it before it reads a body."""
        gate: Authenticator = handlers[ACCESS]
        try:
            gate.require_valid(caller)
            if self.scope not in caller.scopes:
                caller.require(self.scope, f"ask {self.name}")
        except QuorateError as refusal:
            raise gate.turn_away(caller, self.name, refusal) from None

    async def call(self, handlers: Handlers, caller: Caller, request: Q) -> A:
        """The only way to run an endpoint. It checks scope, rate, whose the objects are, and quotas. Then it runs the
        endpoint, and writes a line to the access log."""
        gate: Authenticator = handlers[ACCESS]
        self.permit(handlers, caller)
        gate.charge(caller, self.name, self.weight + len(getattr(request, "jobs", ())) // JOBS_PER_POINT)
        try:
            answer = await self._guarded(handlers, caller, request)
            if caller.credential and isinstance(answer, AsyncGeneratorType):
                answer = await gate.watched(caller, answer)
            elif self.scope in _READING:
                gate.require_valid(caller)  # the verb may have waited for a minute
        except BaseException as fault:
            gate.failed(caller, self.name, _about(request), fault)
            raise
        gate.log.write(caller, self.name, _about(request) or (_about(answer) if self.method == "POST" else ""), "ok")
        return cast("A", answer)

    def _guarded(self, handlers: Handlers, caller: Caller, request: Q) -> Awaitable[Any]:
        if self.role.startswith(AGENT) and RELAY in handlers:
            return cast("Awaitable[Any]", handlers[RELAY].relay(self, caller, request))
        if self.role not in handlers:
            fix = f"ask a node that has the role {self.role}" + ": the founder's" * (self.role == "authority")
            raise PolicyRefused(f"this node cannot answer {self.name}", field="role", limit=self.role, fix=fix)
        run = partial(self._function, handlers[self.role], caller)
        if caller.via != "socket" and self.scope in _READING and handlers[POLICY].book:
            run = partial(
                handlers[POLICY].reading, self.scope, caller, run
            )  # inside the guard, which hides others' jobs
        if caller.identities is None or self.guard is None:
            return run(request)
        return self.guard(TenantCall(handlers, caller, self, run), request)

    def call_relayed(self, handlers: Handlers, caller: Caller, request: Q) -> Awaitable[A]:
        """Runs a relayed endpoint, whose caller the node has checked."""
        return self._function(handlers[self.role], caller, request)

    @cached_property
    def guard(self) -> Guard | None:
        return next((GUARDS[kind] for kind in self.takes.__mro__ if kind in GUARDS), None)

    @property
    def takes(self) -> Any:
        return self._types["request"]

    @property
    def gives(self) -> Any:
        return self._types["return"]

    @cached_property
    def _types(self) -> dict[str, Any]:
        # The type of the handler is imported for annotations only, so it cannot be looked up.
        wanted = {name: self._function.__annotations__[name] for name in ("request", "return")}
        return get_type_hints(SimpleNamespace(__annotations__=wanted), self._function.__globals__)


ENDPOINTS: list[Endpoint[Any, Any]] = []


def endpoint(
    method: str, path: str, scope: Scope, status: int = 200, role: str = "requester", weight: int = 1
) -> Callable[[EndpointFunction[Q, A]], Endpoint[Q, A]]:
    """Makes an endpoint of a function, and adds it to `ENDPOINTS`."""

    def listed(function: EndpointFunction[Q, A]) -> Endpoint[Q, A]:
        ENDPOINTS.append(Endpoint(function, method, path, scope, status, role, weight))
        return ENDPOINTS[-1]

    return listed


def _about(item: Any) -> str:
    """What a question names, for the log. Only ids and names get there: a token in a wrong field is too long."""
    for field in _NAMING:
        if named := getattr(item, field, None):
            first, more = (named[0], len(named) - 1) if isinstance(named, tuple) else (named, 0)
            text = first.hex() if isinstance(first, bytes) else first if isinstance(first, str) else _about(first)
            return (text if _LOGGED.fullmatch(text) else "") + (f" and {more} more" if more else "")
    return ""

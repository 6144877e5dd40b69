"""What a verb is, who may call it, and the list of all verbs."""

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
    from quorate.node.access.authentication import Gatekeeper

EVERY_NODE = "node"
"""The role of a verb that every process answers. Its desk is the node itself."""
PURSE, CHANNELS, SCORES, SERVICES = "purse", "channels", "scores", "services"
"""The roles of the verbs for money, scores and services. Every process has their desk too."""
LEAVING = "leaving"
"""The same for verbs that take a node out of service."""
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
"""Every process also has a `Gatekeeper`, which knows who calls, and a `Registry` with its tokens."""
TENANTS, GRANTS, ISSUER = "tenants", "grants", "issuer"
"""Only a requester's node has tenants, grants and tickets."""
AGENT, RELAY = "agent", "relay"
"""An agent answers every role whose name begins with `agent`. The node has only a relay to it (`products/clauses/api/agent_relay.py`)."""
LOG, ANCHORS = "agent log", "anchors"
"""The log is a part of the agent. Every node has the desk for anchors."""
AUDIT, RETENTION, RERUN = "agent audit", "agent retention", "agent rerun"
AGENT_EXPORT, AGENT_POLICY, AGENT_CREDENTIALS = "agent export", "agent policy", "agent credentials"
WITNESSES = "agent witnesses"
"""The other parts of an agent. `products/clauses/agent/wiring.py` gives each its desk."""
HEX = re.compile(r"[0-9a-f]+")
JOBS_PER_POINT = 4
"""A question that names many jobs costs more, because the node reads each of them."""
_READING = (Scope.JOBS_READ, Scope.RESULTS_READ)
_NAMING = ("case", "job", "jobs", "digest", "contract", "account", "channel", "name", "tenant", "grant", "object")
_LOGGED = re.compile(r"[A-Za-z0-9._-]{1,64}")

Q = TypeVar("Q")
A = TypeVar("A")


VerbFunction: TypeAlias = Callable[[Any, Caller, Q], Awaitable[A]]
Desks: TypeAlias = Mapping[str, Any]
"""The desk of each role that a node has (`api/handlers.py`)."""


class Visit(NamedTuple):
    """One call by a tenant. `run` runs the verb with a question."""

    desks: Desks
    caller: Caller
    verb: Verb[Any, Any]
    run: Callable[[Any], Awaitable[Any]]


Guard: TypeAlias = Callable[[Visit, Any], Awaitable[Any]]
GUARDS: dict[type, Guard] = {}
"""For each type of question, what checks that its objects are the tenant's and fit its quotas (`authorization.py`)."""


@dataclass(eq=False, repr=False)
class Verb(Generic[Q, A]):
    """One verb, which takes a `Q` and gives an `A`. `status` is the HTTP status of its answer. A call takes `weight`
    points of the caller's rate."""

    _function: VerbFunction[Q, A]
    method: str
    path: str
    scope: Scope
    status: int
    role: str
    weight: int

    def __post_init__(self) -> None:
        self.name = self._function.__name__
        self.summary = " ".join((self._function.__doc__ or "").split())

    def permit(self, desks: Desks, caller: Caller) -> None:
        """The first check of `call`. A door also makes it before it reads a body."""
        gate: Gatekeeper = desks[ACCESS]
        try:
            gate.require_valid(caller)
            if self.scope not in caller.scopes:
                caller.require(self.scope, f"ask {self.name}")
        except QuorateError as refusal:
            raise gate.turn_away(caller, self.name, refusal) from None

    async def call(self, desks: Desks, caller: Caller, ask: Q) -> A:
        """The only way to run a verb. It checks scope, rate, whose the objects are, and quotas. Then it runs the verb,
        and writes a line to the access log."""
        gate: Gatekeeper = desks[ACCESS]
        self.permit(desks, caller)
        gate.charge(caller, self.name, self.weight + len(getattr(ask, "jobs", ())) // JOBS_PER_POINT)
        try:
            answer = await self._guarded(desks, caller, ask)
            if caller.credential and isinstance(answer, AsyncGeneratorType):
                answer = await gate.watched(caller, answer)
            elif self.scope in _READING:
                gate.require_valid(caller)  # the verb may have waited for a minute
        except BaseException as fault:
            gate.failed(caller, self.name, _about(ask), fault)
            raise
        gate.log.write(caller, self.name, _about(ask) or (_about(answer) if self.method == "POST" else ""), "ok")
        return cast("A", answer)

    def _guarded(self, desks: Desks, caller: Caller, ask: Q) -> Awaitable[Any]:
        if self.role.startswith(AGENT) and RELAY in desks:
            return cast("Awaitable[Any]", desks[RELAY].relay(self, caller, ask))
        if self.role not in desks:
            fix = f"ask a node that has the role {self.role}" + ": the founder's" * (self.role == "authority")
            raise PolicyRefused(f"this node cannot answer {self.name}", field="role", limit=self.role, fix=fix)
        run = partial(self._function, desks[self.role], caller)
        if caller.via != "socket" and self.scope in _READING and desks[POLICY].book:
            run = partial(desks[POLICY].reading, self.scope, caller, run)  # inside the guard, which hides others' jobs
        if caller.identities is None or self.guard is None:
            return run(ask)
        return self.guard(Visit(desks, caller, self, run), ask)

    def at_desk(self, desks: Desks, caller: Caller, ask: Q) -> Awaitable[A]:
        """Runs a relayed verb, whose caller the node has checked."""
        return self._function(desks[self.role], caller, ask)

    @cached_property
    def guard(self) -> Guard | None:
        return next((GUARDS[kind] for kind in self.takes.__mro__ if kind in GUARDS), None)

    @property
    def takes(self) -> Any:
        return self._types["ask"]

    @property
    def gives(self) -> Any:
        return self._types["return"]

    @cached_property
    def _types(self) -> dict[str, Any]:
        # The type of the desk is imported for annotations only, so it cannot be looked up.
        wanted = {name: self._function.__annotations__[name] for name in ("ask", "return")}
        return get_type_hints(SimpleNamespace(__annotations__=wanted), self._function.__globals__)


VERBS: list[Verb[Any, Any]] = []


def verb(
    method: str, path: str, scope: Scope, status: int = 200, role: str = "requester", weight: int = 1
) -> Callable[[VerbFunction[Q, A]], Verb[Q, A]]:
    """Makes a verb of a function, and adds it to `VERBS`."""

    def listed(function: VerbFunction[Q, A]) -> Verb[Q, A]:
        VERBS.append(Verb(function, method, path, scope, status, role, weight))
        return VERBS[-1]

    return listed


def _about(item: Any) -> str:
    """What a question names, for the log. Only ids and names get there: a token in a wrong field is too long."""
    for field in _NAMING:
        if named := getattr(item, field, None):
            first, more = (named[0], len(named) - 1) if isinstance(named, tuple) else (named, 0)
            text = first.hex() if isinstance(first, bytes) else first if isinstance(first, str) else _about(first)
            return (text if _LOGGED.fullmatch(text) else "") + (f" and {more} more" if more else "")
    return ""

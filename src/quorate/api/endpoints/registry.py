"""The framework of the API: `ApiRole` declares endpoints, `Endpoint` checks each call, and `Handlers` do the work."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import cached_property, partial
from types import AsyncGeneratorType, SimpleNamespace
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, Protocol, TypeAlias, TypeVar, cast, get_type_hints

from quorate.access.caller import OWNER as OWNER
from quorate.access.caller import Caller as Caller
from quorate.access.caller import Scope as Scope
from quorate.errors import PolicyRefused, QuorateError
from quorate.model.units import digest_named as digest_named

if TYPE_CHECKING:
    from quorate.node.access.authentication import Authenticator
    from quorate.node.handlers.policy_handler import PolicyHandler
    from quorate.node.node import Node
    from quorate.node.roles.requester.job_handler import JobHandler

HEX = re.compile(r"[0-9a-f]+")
JOBS_PER_POINT = 4
"""A request costs one extra rate-limit point per this many jobs that it names, because the node reads each job."""
_READING = (Scope.JOBS_READ, Scope.RESULTS_READ)
_NAMING = ("case", "job", "jobs", "digest", "contract", "account", "channel", "name", "tenant", "grant", "object")
_LOGGED = re.compile(r"[A-Za-z0-9._-]{1,64}")  # the names and ids that may appear in the access log

Q = TypeVar("Q")
A = TypeVar("A")
H = TypeVar("H")

EndpointFunction: TypeAlias = Callable[[H, Caller, Q], Awaitable[A]]
DECLARED: list[Endpoint[Any, Any]] = []
"""The endpoints of the modules imported so far. `api/products.py` has the complete list."""


class Relay(Protocol):
    """Forwards a call that the node has checked to the process that has its handler."""

    async def relay(self, endpoint: Endpoint[Q, A], caller: Caller, request: Q) -> A: ...


class BodyPool(NamedTuple):
    """A separate memory budget for the request bodies of one public endpoint. Anonymous callers may send large bodies
    only to an endpoint with such a budget, so that they cannot lock others out. `field` is its name in errors."""

    field: str
    bytes_max: int


@dataclass(frozen=True, eq=False)
class ApiRole(Generic[H]):
    """The lookup key of a handler of type `H`. Its `name` is published with each endpoint, and need not be unique.

    A call is forwarded if the process has a handler for the role `relay`. Otherwise, a node that lacks this role's
    handler refuses the call, and the error quotes `whose`, a description of the nodes that have the role.
    """

    name: str
    relay: ApiRole[Relay] | None = None
    whose: str = ""

    def endpoint(
        self, method: str, path: str, scope: Scope, status: int = 200, weight: int = 1, pool: BodyPool | None = None
    ) -> Callable[[EndpointFunction[H, Q, A]], Endpoint[Q, A]]:
        """Return a decorator that declares an endpoint. In `path`, a `{name:path}` parameter may contain slashes."""

        def declare(function: EndpointFunction[H, Q, A]) -> Endpoint[Q, A]:
            DECLARED.append(Endpoint(function, method, path, scope, status, self, weight, pool))
            return DECLARED[-1]

        return declare


EVERY_NODE: ApiRole[Node] = ApiRole("node")
REQUESTER: ApiRole[JobHandler] = ApiRole("requester")
ACCESS: ApiRole[Authenticator] = ApiRole("access")
POLICY: ApiRole[PolicyHandler] = ApiRole("policy")


class Handlers:
    """The handlers of one process, by role. `api/handlers.py` builds the handlers of a node."""

    def __init__(self) -> None:
        self._by_role: dict[ApiRole[Any], Any] = {}

    def __setitem__(self, role: ApiRole[H], handler: H) -> None:
        self._by_role[role] = handler

    def __getitem__(self, role: ApiRole[H]) -> H:
        return cast("H", self._by_role[role])

    def __contains__(self, role: ApiRole[Any]) -> bool:
        return role in self._by_role

    def get(self, role: ApiRole[H]) -> H | None:
        return self._by_role.get(role)


class TenantCall(NamedTuple):
    """A tenant's call, as passed to a guard. The guard calls `run` with a request to execute the endpoint."""

    handlers: Handlers
    caller: Caller
    endpoint: Endpoint[Any, Any]
    run: Callable[[Any], Awaitable[Any]]


Guard: TypeAlias = Callable[[TenantCall, Any], Awaitable[Any]]
GUARDS: dict[type, Guard] = {}
"""By request type, the function that checks a tenant's ownership and quotas (see `authorization.py`)."""


@dataclass(eq=False, repr=False)
class Endpoint(Generic[Q, A]):
    """An API endpoint with request type `Q` and response type `A`. `status` is the HTTP status of a successful
    response. Each call counts `weight` points against the caller's rate limit."""

    _function: EndpointFunction[Any, Q, A]
    method: str
    route: str
    scope: Scope
    status: int
    role: ApiRole[Any]
    weight: int
    pool: BodyPool | None

    def __post_init__(self) -> None:
        self.name = self._function.__name__
        self.module = self._function.__module__
        self.path = self.route.replace(":path}", "}")
        self.summary = " ".join((self._function.__doc__ or "").split())

    def permit(self, handlers: Handlers, caller: Caller) -> None:
        """Check the caller's credential and scope. Routes also call this before they read a request body."""
        access = handlers[ACCESS]
        try:
            access.require_valid(caller)
            if self.scope not in caller.scopes:
                caller.require(self.scope, f"call {self.name}")
        except QuorateError as refusal:
            raise access.turn_away(caller, self.name, refusal) from None

    async def call(self, handlers: Handlers, caller: Caller, request: Q) -> A:
        """Check scope, rate limit, ownership and quotas, then run the endpoint and write a line to the access log.
        Every request to the node must go through this method."""
        access = handlers[ACCESS]
        self.permit(handlers, caller)
        access.charge(caller, self.name, self.weight + len(getattr(request, "jobs", ())) // JOBS_PER_POINT)
        try:
            response = await self._dispatch(handlers, caller, request)
            if caller.credential and isinstance(response, AsyncGeneratorType):
                response = await access.watched(caller, response)
            elif self.scope in _READING:
                access.require_valid(caller)  # the credential may have ended during a long wait
        except BaseException as error:
            access.failed(caller, self.name, _log_subject(request), error)
            raise
        access.log.write(
            caller, self.name, _log_subject(request) or (_log_subject(response) if self.method == "POST" else ""), "ok"
        )
        return cast("A", response)

    def _dispatch(self, handlers: Handlers, caller: Caller, request: Q) -> Awaitable[Any]:
        role = self.role
        if role.relay and role.relay in handlers:
            return handlers[role.relay].relay(self, caller, request)
        if role not in handlers:
            fix = f"send the request to a node that has the role {role.name}" + (
                f": {role.whose}" if role.whose else ""
            )
            raise PolicyRefused(
                f"this node does not have the role that the endpoint {self.name} requires",
                field="role",
                limit=role.name,
                fix=fix,
            )
        run: Callable[[Q], Awaitable[Any]] = partial(self._function, handlers[role], caller)
        if caller.via != "socket" and self.scope in _READING and handlers[POLICY].book:
            # The policy is evaluated inside the guard, so that it reveals nothing about the jobs of other tenants.
            run = partial(handlers[POLICY].reading, self.scope, caller, run)
        if caller.identities is None or self.guard is None:
            return run(request)
        return self.guard(TenantCall(handlers, caller, self, run), request)

    def call_relayed(self, handlers: Handlers, caller: Caller, request: Q) -> Awaitable[A]:
        """Run the endpoint for a relayed call, without checks: the node has already checked the caller."""
        return self._function(handlers[self.role], caller, request)

    @property
    def guard(self) -> Guard | None:
        """Return the request type's guard, if any. It is not cached, because guards may be imported later."""
        return next((GUARDS[kind] for kind in self.takes.__mro__ if kind in GUARDS), None)

    @property
    def takes(self) -> Any:
        return self._types["request"]

    @property
    def gives(self) -> Any:
        return self._types["return"]

    @cached_property
    def _types(self) -> dict[str, Any]:
        # Skip the handler's type: it is imported only under TYPE_CHECKING, so it cannot be resolved.
        wanted = {name: self._function.__annotations__[name] for name in ("request", "return")}
        return get_type_hints(SimpleNamespace(__annotations__=wanted), self._function.__globals__)


def _log_subject(item: Any) -> str:
    """Return the first `_NAMING` field of a request or response, for the log. A pasted token is too long, and
    omitted."""
    for field in _NAMING:
        if named := getattr(item, field, None):
            first, more = (named[0], len(named) - 1) if isinstance(named, tuple) else (named, 0)
            text = first.hex() if isinstance(first, bytes) else first if isinstance(first, str) else _log_subject(first)
            return (text if _LOGGED.fullmatch(text) else "") + (f" and {more} more" if more else "")
    return ""

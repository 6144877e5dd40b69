"""What a verb is, who may call it, and the list of all verbs."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping
from enum import Enum
from functools import cached_property
from types import SimpleNamespace
from typing import Any, Generic, NamedTuple, TypeAlias, TypeVar, get_type_hints

from quorate.errors import InvalidField, PolicyRefused
from quorate.model.evidence import Signed
from quorate.model.units import DIGEST_BYTES, Digest, NodeId

EVERY_NODE = "node"
"""The role of a verb that every process answers. Its desk is the node itself."""
PURSE = "purse"
"""The role of the verbs for money. Every process has their desk too."""
LEAVING = "leaving"
"""The same for verbs that take a node out of service."""
HEX = re.compile(r"[0-9a-f]+")

Q = TypeVar("Q")
A = TypeVar("A")


class Caller(NamedTuple):
    """Who asks. A caller with an `account` is limited to what this account has signed."""

    account: NodeId | None

    def owns(self, signed: Signed) -> bool:
        return self.account is None or signed.signer == self.account


OWNER = Caller(account=None)
"""The owner of the node's socket, who may do everything."""


class Who(Enum):
    """Who may call a verb. `Verb.call` refuses for OWNER_ONLY. For OWN, the verb checks each thing that it touches."""

    ANYBODY = "Every caller may ask this."
    OWN = "A caller that is limited to one account reaches only what belongs to this account."
    OWNER_ONLY = "Only the owner of the node may ask this."


VerbFunction: TypeAlias = Callable[[Any, Caller, Q], Awaitable[A]]
Desks: TypeAlias = Mapping[str, Any]
"""The desk of each role that a node has (`doors/desks.py`)."""


class Verb(Generic[Q, A]):
    """One verb, which takes a `Q` and gives an `A`. `status` is the HTTP status of its answer."""

    def __init__(self, function: VerbFunction[Q, A], method: str, path: str, who: Who, status: int, role: str) -> None:
        self._function = function
        self.name = function.__name__
        self.summary = " ".join((function.__doc__ or "").split())
        self.method = method
        self.path = path
        self.who = who
        self.status = status
        self.role = role

    async def call(self, desks: Desks, caller: Caller, ask: Q) -> A:
        """The only way to run a verb."""
        if self.who is Who.OWNER_ONLY and caller != OWNER:
            raise PolicyRefused(
                f"may not ask {self.name}", field="caller", limit="the owner of the node", fix="ask through its socket"
            )
        if self.role not in desks:
            fix = f"ask a node that has the role {self.role}" + ": the founder's" * (self.role == "authority")
            raise PolicyRefused(f"this node cannot answer {self.name}", field="role", limit=self.role, fix=fix)
        return await self._function(desks[self.role], caller, ask)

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
    method: str, path: str, who: Who, status: int = 200, role: str = "requester"
) -> Callable[[VerbFunction[Q, A]], Verb[Q, A]]:
    """Makes a verb of a function, and adds it to `VERBS`."""

    def listed(function: VerbFunction[Q, A]) -> Verb[Q, A]:
        VERBS.append(Verb(function, method, path, who, status, role))
        return VERBS[-1]

    return listed


def require_signer(caller: Caller, signed: Signed, field: str) -> None:
    """The desk verifies the signature afterwards."""
    if not caller.owns(signed):
        raise PolicyRefused(
            "signed by another account", field=field, limit="the account of the caller", fix="sign with your own key"
        )


def digest_named(text: str, field: str = "digest") -> Digest:
    """32 bytes from 64 hexadecimal characters."""
    if len(text) != 2 * DIGEST_BYTES or not HEX.fullmatch(text):
        limit = f"{2 * DIGEST_BYTES} characters of 0-9a-f"
        raise InvalidField(f"{text[:80]!r} is no digest", field=field, limit=limit, fix="give all of it")
    return Digest(bytes.fromhex(text))

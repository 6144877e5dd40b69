"""Stores a node's grants and the recipients' public keys. Each change is on disk before the response is sent."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

import msgspec
from msgspec.structs import replace

from quorate.access.caller import ROLES, Caller, Scope
from quorate.access.grants import check_grantee, check_order, opens
from quorate.crypto.digests import value_digest
from quorate.errors import AboveCap, InvalidField, UnknownAccess
from quorate.model.network_membership import ID_DIGITS_MIN
from quorate.model.units import DAY_MS
from quorate.model.users.grant import AccessGrant, Grantee, GrantOrder, GrantView, did_of
from quorate.node.access.tenant_registry import Registry
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node

GRANTS_MAX = 1_000
"""The limit for each tenant. It includes removed grants until they expire."""
_GRANT, _GRANTEE, _ORDER = "grant", "grantee", "grant_order"


class _SavedGrant(msgspec.Struct):
    """A stored grant. A removed grant is kept until it expires, so that it cannot be replayed. `outputs` has the blobs
    of the granted result, and is not saved. `space` identifies the owner's tenant."""

    id: bytes
    grant: AccessGrant
    space: bytes
    removed: bool = False
    outputs: frozenset[bytes] = frozenset()


class GrantBook:
    def __init__(self, node: Node, registry: Registry) -> None:
        self._node = node
        self._registry = registry
        self._rows = node.expiry_index.rows
        self.account_of = node.envelope_codec.directory.account_of
        self._index(unpack(row, _SavedGrant) for _, row in node.ports.store.scan(_GRANT))
        for one in self._all.values() if registry.is_restored else ():
            self._revoke(one)

    def _index(self, saved: Iterable[_SavedGrant]) -> None:
        now_ms = self._registry.now_ms()
        self._all = {one.id: one for one in saved if one.grant.expires_ms > now_ms}
        self._to = defaultdict[bytes, list[_SavedGrant]](list)
        for one in self._all.values():
            self._to[one.grant.to].append(one)

    def _is_valid(self, one: _SavedGrant) -> bool:
        """Return whether a grant is valid: not removed, not expired, and its owner may still grant access."""
        role = self._registry.gate.tenants[one.space].people.get(one.grant.owner) if one.space else "operator"
        may_grant = role is not None and Scope.GRANTS_WRITE in ROLES[role]
        return may_grant and not one.removed and one.grant.expires_ms > self._registry.now_ms()

    def _received(self, caller: Caller) -> list[_SavedGrant]:
        """Return the valid grants to the caller's key. They do not extend to its tenant or to tokens."""
        return [one for one in self._to.get(caller.account or b"", ()) if self._is_valid(one)]

    # Access checks

    def lets(self, caller: Caller, scope: Scope, kind: str, thing: bytes, function: str = "") -> bool:
        """Return whether a valid grant gives `caller` this `scope` on `thing`, an object of this `kind`."""
        for one in self._received(caller):
            grant = one.grant
            if grant.object == thing and opens(grant.kind, kind, scope) and function in ("", grant.function):
                return True
            if kind == "blob" and scope is Scope.RESULTS_READ and thing in one.outputs:
                return True
        return False

    def open_outputs(self, caller: Caller, job: bytes, outputs: tuple[bytes, ...]) -> None:
        for one in self._received(caller):
            if (one.grant.kind, one.grant.object) == ("result", job):
                one.outputs = frozenset(outputs)

    def sealed(self, caller: Caller, job: bytes) -> tuple[bytes, ...]:
        """Return the wrapped keys of a job's result. The owner and the owner's tokens get those of all recipients."""
        among = self._all.values() if caller.identities is None else self._received(caller)
        fitting = (one for one in among if (one.grant.kind, one.grant.object) == ("result", job))
        return tuple(one.grant.sealed for one in fitting if one.grant.sealed and self._is_valid(one))

    def data_spaces(self, caller: Caller, data: bytes) -> list[bytes]:
        """Return the tenants whose copy of this data set the caller may use."""
        return [one.space for one in self._received(caller) if (one.grant.kind, one.grant.object) == ("data", data)]

    def data_order(self, caller: Caller, beginning: str) -> GrantOrder:
        among = filter(self._is_valid, self._all.values()) if caller.identities is None else self._received(caller)
        one = _find_by_prefix(
            (one for one in among if one.grant.kind == "data"), beginning, "a data set that you were granted"
        )
        return unpack(self._rows.load(_ORDER, one.id) or b"", GrantOrder)

    # Grants

    def standing(self, grant: bytes) -> AccessGrant | None:
        one = self._all.get(grant)
        return one.grant if one and self._is_valid(one) else None

    def views(self, caller: Caller) -> list[GrantView]:
        seen = (one for one in self._all.values() if caller.sees(one.grant.owner) or caller.account == one.grant.to)
        return sorted(map(_view, filter(self._is_valid, seen)), key=lambda view: (view.expires_ms, view.id))

    async def add(self, caller: Caller, order: GrantOrder) -> GrantView:
        now_ms, key = self._registry.now_ms(), value_digest(order.grant)
        check_order(order, self._node.network, self._node.node_id, now_ms, self.account_of(order.bundle))
        one = self._all.get(key) or _SavedGrant(key, order.grant, caller.space)
        if not self._is_valid(one):
            raise InvalidField(
                "this grant was removed, or its owner is not allowed to grant access",
                field="grant",
                fix="create a new grant",
            )
        if key not in self._all:
            if (
                sum(old.space == one.space and old.grant.expires_ms > now_ms for old in self._all.values())
                >= GRANTS_MAX
            ):
                limit = f"{GRANTS_MAX} unexpired grants"
                raise AboveCap(
                    "there are too many grants of access to add another",
                    field="grants",
                    limit=limit,
                    fix="wait until some grants expire",
                )
            self._index((*self._all.values(), one))
            if order.data:
                self._rows.put(_ORDER, key, pack(order))
            self._node.expiry_index.use([(_GRANT, key), (_ORDER, key)], (one.grant.expires_ms - now_ms) // DAY_MS + 1)
        self._put(one)
        await self._registry.saved()
        return _view(one)

    async def remove(self, caller: Caller, beginning: str) -> GrantView:
        given = (one for one in self._all.values() if caller.sees(one.grant.owner))
        self._revoke(one := _find_by_prefix(given, beginning, "a grant that your tenant gave"))
        await self._registry.saved()
        return _view(one)

    def end_all_of(self, account: bytes) -> None:
        """Remove all grants that the account has given, and forget its public key for receiving grants."""
        for one in self._all.values():
            if one.grant.owner == account:
                self._revoke(one)
        self._rows.put(_GRANTEE, account, None)

    def _revoke(self, one: _SavedGrant) -> None:
        one.removed = True
        one.grant = replace(one.grant, sealed=b"")
        self._rows.put(_ORDER, one.id, None)
        self._put(one)

    def _put(self, one: _SavedGrant) -> None:
        self._rows.put(_GRANT, one.id, pack(replace(one, outputs=frozenset())))

    # Keys

    async def add_grantee(self, grantee: Grantee) -> None:
        check_grantee(grantee, self._node.network, account := self.account_of(grantee.bundle))
        self._rows.put(_GRANTEE, account, pack(grantee))
        await self._registry.saved()

    def grantee(self, account: bytes) -> Grantee:
        if (row := self._rows.load(_GRANTEE, account)) is None:
            fix = "ask that person to join a tenant of this node, or to run quorate key show at this node"
            raise UnknownAccess(
                "access cannot be granted, because this node does not have the recipient's public key",
                field="to",
                fix=fix,
            )
        return unpack(row, Grantee)


def _find_by_prefix(among: Iterable[_SavedGrant], beginning: str, what: str) -> _SavedGrant:
    found = [one for one in among if one.id.hex().startswith(beginning)]
    if len(found) != 1 or len(beginning) < ID_DIGITS_MIN:
        limit = f"at least {ID_DIGITS_MIN} digits of {what}"
        raise UnknownAccess(
            "this id does not identify exactly one grant on this node",
            field="grant",
            limit=limit,
            fix="use an id from quorate grant list",
        )
    return found[0]


def _view(one: _SavedGrant) -> GrantView:
    grant = one.grant
    owner, to = did_of(grant.owner), did_of(grant.to)
    return GrantView(one.id.hex(), owner, to, grant.kind, grant.object.hex(), grant.function, grant.expires_ms)

"""The rules of admission: which invitations may be created, and whom they admit. This module does no I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from hmac import compare_digest
from typing import TYPE_CHECKING

import msgspec

from quorate.crypto import proof_of_work
from quorate.crypto.digests import digest
from quorate.crypto.signing import node_id
from quorate.crypto.tls_certificates import CERTIFICATE_MS, Authority, Lifetime
from quorate.errors import (
    AlreadyJoined,
    InvalidField,
    InvitationRefused,
    NameTaken,
    PolicyRefused,
    UserError,
)
from quorate.jobs.ledger_refusals import describe_refusal
from quorate.ledger.status_codes import Status
from quorate.model.network_membership import ID_DIGITS_MIN, UNINVITED, check_name
from quorate.model.networks.admission import JoinRequest, RenewRequest
from quorate.model.networks.governance import InvitationTerms
from quorate.model.responses.admission_views import (
    EACH_MACHINE,
    MACHINES_MAX,
    MINUTES_MAX,
    InvitationOrder,
    InvitationState,
    name_separate_operators,
    shown_role,
)
from quorate.model.signing.identity import KeyBundle
from quorate.model.transaction import Answer, Register
from quorate.model.units import Millis, NodeId
from quorate.node.admission.requests import NEW_INVITATION_FIX, check_signed, check_uninvited

if TYPE_CHECKING:  # `localnet up` imports these rules, and must not load the ledger
    from quorate.node.peers.membership import KnownMember

LEDGER_ROLES = {"provider": "provider", "requester": "node", "validator": "validator"}
"""Maps a join's role to the ledger's. There, `requester` means the user, and the user's machine is a `node`."""
USUAL_ROLES = ("provider", "requester")  # allowed by an invitation that names no role
NEW_KEYS = "join under another QUORATE_HOME, with a new invitation"
_KEY_BYTES = 6  # an invitation's id is this prefix of its secret's digest


class Grant(msgspec.Struct, frozen=True):
    """The stored record of an invitation. Uses are tracked by node id in `used_by`, so one node never uses up two."""

    secret_digest: bytes
    roles: tuple[str, ...]
    operator: str
    neighbourhood: str  # a named group of operators who might collude
    machines: int
    expires_ms: int
    used_by: tuple[NodeId, ...] = ()
    revoked: bool = False

    @property
    def key(self) -> bytes:
        return self.secret_digest[:_KEY_BYTES]

    def assign_operator(self, node: NodeId) -> tuple[str, str]:
        """Return the operator and the neighbourhood of the newcomer `node`. It cannot choose them through its name."""
        if self.operator != name_separate_operators(self.key.hex()):
            return self.operator, self.neighbourhood
        own = f"invited-{self.key.hex()}-{node.hex()[:ID_DIGITS_MIN]}"
        return own, own if self.neighbourhood == self.operator else self.neighbourhood

    def state(self, now_ms: int) -> InvitationState:
        if self.revoked:
            return "revoked"
        if len(self.used_by) >= self.machines:
            return "used"
        return "expired" if now_ms >= self.expires_ms else "open"

    def terms(self, sponsor: NodeId) -> InvitationTerms:
        """Return the terms that the other governors are asked to approve."""
        words = tuple(LEDGER_ROLES[role] for role in self.roles), self.operator, self.neighbourhood
        return InvitationTerms(sponsor, self.key.hex(), *words, self.machines, Millis(self.expires_ms))

    def spent(self, node: NodeId) -> Grant:
        return msgspec.structs.replace(self, used_by=(*self.given_back(node).used_by, node))

    def given_back(self, node: NodeId) -> Grant:
        return msgspec.structs.replace(self, used_by=tuple(other for other in self.used_by if other != node))


def new_grant(order: InvitationOrder, secret: bytes, neighbourhoods: Mapping[str, str], now_ms: int) -> Grant:
    """Validate `order` and build an invitation. `neighbourhoods` maps each known operator to its neighbourhood. By
    default all its machines count as one new operator, because one person could use the invitation for all of them. The
    operator `EACH_MACHINE` makes each machine its own operator."""
    for field, number, maximum in (("machines", order.machines, MACHINES_MAX), ("minutes", order.minutes, MINUTES_MAX)):
        if not 1 <= number <= maximum:
            raise InvalidField(
                f"{number} is out of range for {field}",
                field=field,
                limit=f"1 to {maximum}",
                fix="choose a number in this range",
            )
    if order.role and order.role not in LEDGER_ROLES:
        raise InvalidField(
            f"{order.role[:70]!a} is not a valid role",
            field="role",
            limit=", ".join(LEDGER_ROLES),
            fix="choose one of these roles",
        )
    secret_digest = digest("invitation", secret)
    operator = order.operator or f"invited-{secret_digest[:_KEY_BYTES].hex()}"
    if operator == EACH_MACHINE:
        operator = name_separate_operators(secret_digest[:_KEY_BYTES].hex())
    neighbourhood = order.neighbourhood or neighbourhoods.get(operator, operator)
    for field, word in (("operator", operator), ("neighbourhood", neighbourhood)):
        check_name(word, field)
        if word == UNINVITED:
            raise InvalidField(
                f"the name {word} is reserved for machines that join without an invitation, by solving a puzzle",
                field=field,
                fix="choose another name",
            )
    if neighbourhoods.get(operator, neighbourhood) != neighbourhood:
        message = f"the operator {operator} already belongs to the neighbourhood {neighbourhoods[operator]}"
        raise InvalidField(message, field="neighbourhood", limit="one for each operator", fix="omit --neighbourhood")
    roles = (order.role,) if order.role else USUAL_ROLES
    return Grant(secret_digest, roles, operator, neighbourhood, order.machines, now_ms + order.minutes * 60_000)


def entitlement(request: JoinRequest, grants: Mapping[bytes, Grant], puzzle_bits: int, now_ms: int) -> Grant | None:
    """Return the invitation that admits this newcomer, or None if a solved puzzle does. Raise InvitationRefused."""
    if not request.secret:
        check_uninvited(request.role, puzzle_bits)
        if not proof_of_work.solves(request.network, node_id(request.bundle), request.solution, puzzle_bits):
            raise InvitationRefused(
                "the proof-of-work puzzle for joining without an invitation is not solved",
                field="puzzle",
                limit=f"{puzzle_bits} bits",
                fix=NEW_INVITATION_FIX,
            )
        return None
    secret_digest = digest("invitation", request.secret)
    grant = grants.get(secret_digest[:_KEY_BYTES])
    if grant is None or not compare_digest(grant.secret_digest, secret_digest):
        raise InvitationRefused(
            "the invitation is unknown to this network",
            field="invitation",
            fix=f"paste it again, or {NEW_INVITATION_FIX}",
        )
    if (state := grant.state(now_ms)) == "used":
        limit = "one use" if grant.machines == 1 else f"{grant.machines} uses"
        raise InvitationRefused(
            "the invitation was already used", field="invitation", limit=limit, fix=NEW_INVITATION_FIX
        )
    if state != "open":
        raise InvitationRefused(f"the invitation is {state}", field="invitation", fix=NEW_INVITATION_FIX)
    # A user gets credits, so a provider may bring one only if it could have joined as a requester too.
    for role in sorted({request.role, *(["requester"] if request.user else [])} - {*grant.roles}):
        command = "ledger join" if grant.roles[0] == "validator" else f"node join --role {grant.roles[0]}"
        message, fix = (
            f"the invitation does not admit a {role}",
            f"run quorate {command}, or ask for another invitation",
        )
        raise InvitationRefused(message, field="role", limit=" or ".join(grant.roles), fix=fix)
    return grant


def certificate(
    certifier: Authority,
    request: JoinRequest | RenewRequest,
    signatures: Sequence[bytes],
    now_ms: Millis,
    draw: Callable[[int], bytes],
) -> bytes:
    """Verify the signatures of the node and any user on a request, and issue a certificate for its TLS key."""
    user = request.user if isinstance(request, JoinRequest) else None
    check_signed(request, [bundle for bundle in (request.bundle, user) if bundle], signatures)
    return certifier.issue(node_id(request.bundle), request.tls_key, Lifetime(now_ms, CERTIFICATE_MS), draw)


def registration(request: JoinRequest, grant: Grant | None, names: Iterable[str]) -> Register:
    """Build the transaction that admits a newcomer. Operator and neighbourhood never come from the request."""
    check_name(request.name, "name")
    if request.role != "provider" and (request.user is not None) != (request.role == "requester"):
        raise InvalidField(
            "a requester must join with a user key, and a validator without one",
            field="user",
            fix="use quorate node join",
        )
    if request.name in names:
        raise _name_taken(request.name)
    operator, neighbourhood = grant.assign_operator(node_id(request.bundle)) if grant else (UNINVITED, UNINVITED)
    return Register(
        network=request.network,
        bundle=request.bundle,
        role=LEDGER_ROLES[request.role],
        name=request.name,
        operator=operator,
        neighbourhood=neighbourhood,
        user=request.user,
    )


def check_single_validator(register: Register, present: Iterable[KnownMember | Register]) -> None:
    """Refuse an operator's second validator, because the ledger would lend it a stake but never let it vote."""
    for one in present:
        if one.role == register.role == "validator" and one.operator == register.operator:
            message = f"{one.operator} already has the validator {one.name}"
            fix = f"ask a governor to invite another --operator, or to run quorate network remove {one.name}"
            raise PolicyRefused(message, field="operator", limit="one validator", fix=fix)


def check_repeat(request: JoinRequest, first: KnownMember | Register) -> None:
    """Raise AlreadyJoined unless a repeated join matches the first. Retries are allowed, as a response can be lost."""
    if (request.name, LEDGER_ROLES[request.role]) != (first.name, first.role):
        role = shown_role(first.role)
        option = "" if role == "validator" else f" --role {role}"
        fix = f"repeat the join with --name {first.name}{option}, or use another QUORATE_HOME"
        raise AlreadyJoined(f"these keys have already joined as the {role} {first.name}", field="node", fix=fix)
    user = node_id(first.user) if isinstance(first.user, KeyBundle) else first.user
    if user != (node_id(request.user) if request.user else None):
        raise AlreadyJoined("this node has already joined with another user's key", field="user", fix=NEW_KEYS)


def ledger_refusal(answer: Answer) -> UserError:
    if answer.status == Status.NAME_TAKEN:
        return _name_taken(answer.detail)
    if answer.status in (Status.ALREADY_REGISTERED, Status.KEY_SHARED, Status.ID_TAKEN):
        return AlreadyJoined("one of these keys already has an account", field="node", fix=NEW_KEYS)
    if answer.status == Status.IRREMOVABLE:
        return irremovable()
    if answer.status == Status.TREASURY_EMPTY:
        fix = "ask a governor to send credits to the treasury (quorate account send), then use the same invitation"
        return PolicyRefused(
            f"the network's treasury cannot fund a new member: {answer.detail}", field="treasury", fix=fix
        )
    why, _ = describe_refusal(answer.status, answer.detail)
    return PolicyRefused(f"the ledger rejected the request: {why}", field="ledger", fix="report this to a governor")


def irremovable() -> PolicyRefused:
    return PolicyRefused(
        "this member cannot be removed, because the network depends on it", field="node", fix="choose another member"
    )


def _name_taken(name: str) -> NameTaken:
    return NameTaken(
        f"another member is already named {name}", field="name", fix="use the same invitation with another --name"
    )

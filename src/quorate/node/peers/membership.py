"""One node's view of the network's members: those of the genesis, and every change since (docs/adr/networks.md).

Changes are ledger events, which `roles/ledger/queries.py` sends with proofs. A node applies them in order and saves
them, so it knows the members and their keys after a restart, even while the ledger is unreachable. Protocol upgrades
and the governors' proposals and decisions are such changes too.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache, partial
from typing import NamedTuple, get_args

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.signing import node_id
from quorate.errors import InvalidField, NotAMember
from quorate.ledger.membership.member_changes import MemberChange
from quorate.messaging.envelopes import EnvelopeCodec, Message
from quorate.model.network import Genesis
from quorate.model.network_membership import ID_DIGITS_MIN, AskMembers, Joined, MemberNews, Removed
from quorate.model.networks.governance import Governors, GovernorsChanged, Proposal, ProposalChanged, first_governors
from quorate.model.networks.upgrade import Upgraded
from quorate.model.protocols import require_supported_protocol
from quorate.model.serialization.codec import decode, type_tag, type_tag_in
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import NodeId
from quorate.model.users.key_recovery import KeysReplaced
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import decode_stored
from quorate.ports import Store

log = logging.getLogger("quorate.node")

CHANGE = "member_change"  # the kind of row that stores a change
_KINDS: dict[str, type[MemberChange]] = {type_tag(kind): kind for kind in get_args(MemberChange)}

LOADED_MAX = 2_048
"""The size of the key cache. It exceeds the number of providers that a requester's node follows."""


class KnownMember(NamedTuple):
    """A member, or a former one if `removed_ms` is not 0. `user` is the account that joined with a node."""

    account: NodeId
    role: str
    name: str
    operator: str
    neighbourhood: str  # a group of operators who might collude
    joined_ms: int
    removed_ms: int = 0
    user: NodeId | None = None

    @property
    def is_user(self) -> bool:
        """Whether this is a user from the genesis, who has an account but no machine and no certificate."""
        return self.role == "requester"


class Membership:
    """The table of members. `known` counts the applied changes. Former members' keys are kept to verify receipts.
    `replaced` lists each account's key replacements, oldest first. `upgrades` maps each protocol to the block height at
    which it became active. Loading raises OtherVersion if this release is too old for the network."""

    def __init__(
        self, genesis: Genesis, store: Store, envelope_codec: EnvelopeCodec, validator_history: ValidatorHistory
    ) -> None:
        self._validator_history = validator_history
        self._validators: frozenset[NodeId] = frozenset()
        self.heard_governors = frozenset(first_governors(genesis).accounts)
        self._envelope_codec = envelope_codec
        self._own = envelope_codec.identity.node_id
        self._members = {member.account: member for member in _founders(genesis)}
        self._parting: frozenset[NodeId] = frozenset()
        self._keys = envelope_codec.directory.admitted = AdmittedKeys(partial(_saved_admission, store))
        self._ids: frozenset[NodeId] | None = None
        self.known = 0
        self.replaced: dict[NodeId, tuple[KeysReplaced, ...]] = {}
        self.on_replaced: list[Callable[[KeysReplaced], None]] = []
        self.upgrades = {genesis.version: 0}
        self.on_upgraded: list[Callable[[Turn], None]] = []
        self.governors = first_governors(genesis)
        self.on_governors: list[Callable[[Governors, Turn], None]] = []
        """Each listener receives the governors as they were before a change."""
        self.proposals: dict[int, Proposal] = {}
        self.on_proposal: list[Callable[[ProposalChanged, Turn], None]] = []
        for _, row in store.scan(CHANGE):
            self._apply(decode_stored(lambda row=row: _decode_change(row)), Turn())  # type: ignore[misc]
        require_supported_protocol(self.protocol)

    @property
    def ids(self) -> frozenset[NodeId]:
        """The nodes whose messages are accepted. Computed lazily, as a newcomer applies thousands of changes."""
        if self._ids is None:
            self._ids = self._present()
        return self._ids

    @property
    def protocol(self) -> int:
        """The newest protocol that this node knows to be active. The node sends nothing from a later protocol."""
        return max(self.upgrades)

    def get(self, account: NodeId) -> KnownMember | None:
        return self._members.get(account)

    def replacements(self, account: NodeId) -> tuple[KeysReplaced, ...]:
        return self.replaced.get(account, ())

    def all(self) -> list[KnownMember]:
        """Return the current and former members, in the order in which they joined."""
        return list(self._members.values())

    @property
    def is_removed(self) -> bool:
        """Whether this node has learned that it is no longer a member."""
        own = self._members.get(self._own)
        return own is not None and bool(own.removed_ms)

    def require_own(self, fix: str) -> None:
        if self.is_removed:
            raise NotAMember("this node is no longer a member of the network", field="node", fix=fix)

    def heard(self, message: Message, turn: Turn) -> None:
        """Verify and apply the next changes in a MemberNews message from any sender, and acknowledge them."""
        for proven in decode(message.body, MemberNews).changes:
            if _decode_change(proven.event).number == self.known + 1:
                self._envelope_codec.check_proven(proven, self._validator_history)
                self.follow(proven.event, turn)
        self._acknowledge(message.sender, turn)

    def believe(self, events: Iterable[bytes], sender: NodeId, turn: Turn) -> None:
        """Like `heard`, but without proofs, for changes that enough validators have reported."""
        for event in events:
            if _decode_change(event).number == self.known + 1:
                self.follow(event, turn)
        self._acknowledge(sender, turn)

    def _acknowledge(self, sender: NodeId, turn: Turn) -> None:
        turn.send(sender, AskMembers(network=self._envelope_codec.network, known=self.known), after_save=True)

    def follow(self, event: bytes, turn: Turn) -> MemberChange:
        """Apply and save the next change. The caller must have verified that it comes from the ledger."""
        change, known, ids = _decode_change(event), self.known, self._ids
        turn.undoing.append(lambda: vars(self).update(known=known, _ids=ids))
        turn.save(CHANGE, change.number.to_bytes(8, "big"), event)
        if isinstance(change, Joined):
            self._keys.hold_until_saved(change, turn)
        self._apply(change, turn)
        self._ids = None
        if isinstance(change, Upgraded):
            log.info("protocol %d is in force from block %d on", change.protocol, change.height)
            for listener in self.on_upgraded:
                listener(turn)
        elif isinstance(change, GovernorsChanged):
            log.info("%d of %d governors decide", change.governors.threshold, len(change.governors.members))
        elif isinstance(change, ProposalChanged):
            for notify in self.on_proposal:
                notify(change, turn)
        else:
            member = self._members.get(change.account)
            log.info("%s %s (%s)", type_tag(change), member.name if member else "a person", change.account.hex()[:8])
        return change

    def keep_hearing(self, parting: frozenset[NodeId]) -> None:
        """Keep accepting messages from the former members `parting`, replacing the set of the previous call."""
        self._parting = parting
        self._ids = None

    def hear_validators(self, validators: frozenset[NodeId]) -> None:
        """Accept messages from `validators` before their admission is known, because only they can report it."""
        self._validators = validators
        self._ids = None

    def hear_governors(self, governors: frozenset[NodeId]) -> None:
        """Accept messages from governors that an admission endpoint listed, as they can prove new validator sets."""
        self.heard_governors = governors
        self._ids = None

    def _apply(self, change: MemberChange, turn: Turn) -> None:
        if isinstance(change, KeysReplaced):
            self._envelope_codec.directory.replace(change.account, change.former, change.bundle)
            turn.put(self.replaced, change.account, (*self.replacements(change.account), change))
            for listener in self.on_replaced:
                listener(change)
        elif isinstance(change, Upgraded):
            turn.put(self.upgrades, change.protocol, change.height)
        elif isinstance(change, GovernorsChanged):
            before, self.governors = self.governors, change.governors
            turn.undoing.append(lambda: vars(self).update(governors=before))
            for notify in self.on_governors:
                notify(before, turn)
        elif isinstance(change, ProposalChanged):
            self._apply_proposal(change, turn)
        else:
            self._apply_member(change, turn)
        self.known = change.number

    def _apply_proposal(self, change: ProposalChanged, turn: Turn) -> None:
        for expired in [one for one in self.proposals.values() if one.until_ms <= change.time_ms]:
            turn.drop(self.proposals, expired.number)
        if change.is_done or not change.proposal.approvers:
            turn.drop(self.proposals, change.proposal.number)
        else:
            turn.put(self.proposals, change.proposal.number, change.proposal)

    def _apply_member(self, change: Joined | Removed, turn: Turn) -> None:
        key = change.account
        if isinstance(change, Removed):
            member = self._members[key]._replace(removed_ms=change.time_ms)
        else:
            # bypass the cache, which would retain the keys
            user = node_id.__wrapped__(change.user) if change.user else None
            for account in filter(None, (key, user)):
                self._keys.add(account, change.number, turn)
            words = sys.intern(change.role), change.name, sys.intern(change.operator), sys.intern(change.neighbourhood)
            member = KnownMember(key, *words, change.time_ms, user=user)
        turn.put(self._members, key, member)

    def _present(self) -> frozenset[NodeId]:
        """Compute `ids`. A newcomer includes itself even before it has received its own admission."""
        if self.is_removed:
            return frozenset()
        unknown = (self._own, *(self._validators | self.heard_governors).difference(self._members))
        return self._parting.union((key for key, one in self._members.items() if not one.removed_ms), unknown)


def member_named(text: str, members: Iterable[KnownMember]) -> KnownMember:
    """Find a member by name or id prefix. A member could choose another's id prefix as its name, so a match of both is
    an error. A full id is never ambiguous, because it is too long for a name."""
    is_id = len(text) >= ID_DIGITS_MIN
    machines = (one for one in members if not one.is_user)
    found = [one for one in machines if one.name == text or (is_id and one.account.hex().startswith(text))]
    found = [one for one in found if not one.removed_ms] or sorted(found, key=lambda one: one.removed_ms)[-1:]
    if not found:
        raise NotAMember(
            f"no member is named {text[:70]!a}", field="node", fix="use a name from quorate network members"
        )
    if len(found) > 1:
        fix = "use the full id from quorate network members --json"
        raise InvalidField(f"{text} matches {len(found)} members", field="node", fix=fix)
    return found[0]


def _founders(genesis: Genesis) -> Iterator[KnownMember]:
    """Yield the members of the genesis. A ledger key with an account appears twice, and the later entry wins."""
    for bundle in genesis.ledger:
        yield KnownMember(node_id(bundle), "sequencer", "sequencer", "", "", genesis.created_ms)
    for one in genesis.accounts:
        yield KnownMember(node_id(one.bundle), one.role, one.name, one.operator, one.neighbourhood, genesis.created_ms)


def _saved_admission(store: Store, number: int) -> Joined:
    return decode_stored(lambda: decode(store.load(CHANGE, number.to_bytes(8, "big")) or b"", Joined))


def _decode_change(event: bytes) -> MemberChange:
    return decode(event, _KINDS.get(type_tag_in(event), Removed))


class AdmittedKeys(Mapping[NodeId, KeyBundle]):
    """The initial keys of members and their users, loaded on demand because a node talks to few of a large network.
    `saved` reads the admission event with a given change number from the store."""

    def __init__(self, saved: Callable[[int], Joined]) -> None:
        self._saved = lru_cache(LOADED_MAX)(saved)
        self._numbers: dict[NodeId, int] = {}
        self._unsaved: dict[int, Joined] = {}

    def add(self, account: NodeId, number: int, turn: Turn) -> None:
        turn.put(self._numbers, account, number)

    def hold_until_saved(self, admission: Joined, turn: Turn) -> None:
        def forget() -> None:
            self._unsaved.pop(admission.number, None)

        turn.put(self._unsaved, admission.number, admission)
        turn.after.append(forget)

    def __getitem__(self, account: NodeId) -> KeyBundle:
        number = self._numbers[account]
        admission = self._unsaved.get(number) or self._saved(number)
        return admission.user if admission.user and account != admission.account else admission.bundle

    def __contains__(self, account: object) -> bool:
        return account in self._numbers

    def __iter__(self) -> Iterator[NodeId]:
        return iter(self._numbers)

    def __len__(self) -> int:
        return len(self._numbers)

"""The members of a network as one node knows them: those of the genesis, and every change since (docs/adr/networks.md).

Changes are events of the ledger. A node takes them in the order of their numbers, each with its proof, and saves them.
So it knows members and keys after a restart, also while the ledger is away. `roles/ledger/queries.py` tells them.
An upgrade of the protocol is such a change too, and so is what the governors propose and decide.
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
from quorate.model.protocols import require_spoken
from quorate.model.serialization.codec import decode, type_tag, type_tag_in
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import NodeId
from quorate.model.users.key_recovery import KeysReplaced
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import own_row
from quorate.ports import Store

log = logging.getLogger("quorate.node")

CHANGE = "member_change"
_KINDS: dict[str, type[MemberChange]] = {type_tag(kind): kind for kind in get_args(MemberChange)}

LOADED_MAX = 2_048
"""More than the providers that a requester's node follows."""


class KnownMember(NamedTuple):
    """A member, or a former one if `removed_ms` is not 0. `user` is the account that joined with a node."""

    account: NodeId
    role: str
    name: str
    operator: str
    neighbourhood: str
    joined_ms: int
    removed_ms: int = 0
    user: NodeId | None = None

    @property
    def is_user(self) -> bool:
        """A user of the genesis has an account, but no machine and no certificate."""
        return self.role == "requester"


class Membership:
    """`ids` are the nodes that this one hears. `known` counts the changes that it has taken. The keys of former members
    stay, because receipts quote them. `replaced` has the replacements of keys of each account, the oldest first.
    `upgrades` has the height at which each protocol came into force. Raises OtherVersion if this release is too old."""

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
        """Each gets the governors as they were before a change."""
        self.proposals: dict[int, Proposal] = {}
        self.on_proposal: list[Callable[[ProposalChanged, Turn], None]] = []
        for _, row in store.scan(CHANGE):
            self._take(own_row(lambda row=row: _change_in(row)), Turn())  # type: ignore[misc]
        require_spoken(self.protocol)

    @property
    def ids(self) -> frozenset[NodeId]:
        """The same object until the next change. It is made on demand, because a newcomer takes thousands of them."""
        if self._ids is None:
            self._ids = self._present()
        return self._ids

    @property
    def protocol(self) -> int:
        """The protocol in force, as far as this node has heard. It writes nothing of a later one."""
        return max(self.upgrades)

    def get(self, account: NodeId) -> KnownMember | None:
        return self._members.get(account)

    def replacements(self, account: NodeId) -> tuple[KeysReplaced, ...]:
        return self.replaced.get(account, ())

    def all(self) -> list[KnownMember]:
        """Members and former members, in the order in which they joined."""
        return list(self._members.values())

    @property
    def is_removed(self) -> bool:
        """Whether this node has learned that it is no member any more."""
        own = self._members.get(self._own)
        return own is not None and bool(own.removed_ms)

    def require_own(self, fix: str) -> None:
        if self.is_removed:
            raise NotAMember("this node is no longer a member of the network", field="node", fix=fix)

    def heard(self, message: Message, turn: Turn) -> None:
        """Takes the changes that come next, and tells the sender how many are saved. Anybody may bring them."""
        for proven in decode(message.body, MemberNews).changes:
            if _change_in(proven.event).number == self.known + 1:
                self._envelope_codec.check_proven(proven, self._validator_history)
                self.follow(proven.event, turn)
        self._acknowledge(message.sender, turn)

    def believe(self, events: Iterable[bytes], sender: NodeId, turn: Turn) -> None:
        """Like `heard`, for changes that enough validators have told."""
        for event in events:
            if _change_in(event).number == self.known + 1:
                self.follow(event, turn)
        self._acknowledge(sender, turn)

    def _acknowledge(self, sender: NodeId, turn: Turn) -> None:
        turn.send(sender, AskMembers(network=self._envelope_codec.network, known=self.known), after_save=True)

    def follow(self, event: bytes, turn: Turn) -> MemberChange:
        """Takes the next change. The caller knows that it is the ledger's."""
        change, known, ids = _change_in(event), self.known, self._ids
        turn.undoing.append(lambda: vars(self).update(known=known, _ids=ids))
        turn.save(CHANGE, change.number.to_bytes(8, "big"), event)
        if isinstance(change, Joined):
            self._keys.hold_until_saved(change, turn)
        self._take(change, turn)
        self._ids = None
        if isinstance(change, Upgraded):
            log.info("protocol %d is in force from block %d on", change.protocol, change.height)
            for listener in self.on_upgraded:
                listener(turn)
        elif isinstance(change, GovernorsChanged):
            log.info("%d of %d governors decide", change.governors.threshold, len(change.governors.members))
        elif isinstance(change, ProposalChanged):
            for hear in self.on_proposal:
                hear(change, turn)
        else:
            member = self._members.get(change.account)
            log.info("%s %s (%s)", type_tag(change), member.name if member else "a person", change.account.hex()[:8])
        return change

    def keep_hearing(self, parting: frozenset[NodeId]) -> None:
        """Keeps these former members among `ids`, in place of those of the last call."""
        self._parting = parting
        self._ids = None

    def hear_validators(self, validators: frozenset[NodeId]) -> None:
        """Counts these among `ids` before their admission is known, because only they can tell of it."""
        self._validators = validators
        self._ids = None

    def hear_governors(self, governors: frozenset[NodeId]) -> None:
        """The same for the governors that a desk has named. They bring the handovers if the founder is gone."""
        self.heard_governors = governors
        self._ids = None

    def _take(self, change: MemberChange, turn: Turn) -> None:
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
            for hear in self.on_governors:
                hear(before, turn)
        elif isinstance(change, ProposalChanged):
            self._take_proposal(change, turn)
        else:
            self._take_member(change, turn)
        self.known = change.number

    def _take_proposal(self, change: ProposalChanged, turn: Turn) -> None:
        for expired in [one for one in self.proposals.values() if one.until_ms <= change.time_ms]:
            turn.drop(self.proposals, expired.number)
        if change.is_done or not change.proposal.approvers:
            turn.drop(self.proposals, change.proposal.number)
        else:
            turn.put(self.proposals, change.proposal.number, change.proposal)

    def _take_member(self, change: Joined | Removed, turn: Turn) -> None:
        key = change.account
        if isinstance(change, Removed):
            member = self._members[key]._replace(removed_ms=change.time_ms)
        else:
            user = node_id.__wrapped__(change.user) if change.user else None  # its cache would keep the keys
            for account in filter(None, (key, user)):
                self._keys.add(account, change.number, turn)
            words = sys.intern(change.role), change.name, sys.intern(change.operator), sys.intern(change.neighbourhood)
            member = KnownMember(key, *words, change.time_ms, user=user)
        turn.put(self._members, key, member)

    def _present(self) -> frozenset[NodeId]:
        """A newcomer counts itself before it has heard of its own admission."""
        if self.is_removed:
            return frozenset()
        unknown = (self._own, *(self._validators | self.heard_governors).difference(self._members))
        return self._parting.union((key for key, one in self._members.items() if not one.removed_ms), unknown)


def member_named(text: str, members: Iterable[KnownMember]) -> KnownMember:
    """The member with this name, or whose id begins so. A member may choose another's id as its name, so neither of the
    two wins, except for a whole id, which is too long for a name."""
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
    """A key of the ledger that has an account comes twice, and the account counts."""
    for bundle in genesis.ledger:
        yield KnownMember(node_id(bundle), "sequencer", "sequencer", "", "", genesis.created_ms)
    for one in genesis.accounts:
        yield KnownMember(node_id(one.bundle), one.role, one.name, one.operator, one.neighbourhood, genesis.created_ms)


def _saved_admission(store: Store, number: int) -> Joined:
    return own_row(lambda: decode(store.load(CHANGE, number.to_bytes(8, "big")) or b"", Joined))


def _change_in(event: bytes) -> MemberChange:
    return decode(event, _KINDS.get(type_tag_in(event), Removed))


class AdmittedKeys(Mapping[NodeId, KeyBundle]):
    """The first keys of members and their users. They stay on disk, because a node hears from few of a large
    network.

    `saved` reads the admission that has this number among the changes of members.
    """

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

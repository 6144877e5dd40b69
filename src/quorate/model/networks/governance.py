"""Who governs a network, and how its governors decide (docs/adr/networks.md).

    Propose, by one governor ──▶ Approve, by others ──▶ carried, once `threshold` present governors approve

Both events count among the changes of members, so every node knows the governors and what they are asked.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.network import Genesis
from quorate.model.networks.admission import Pem, Sentence
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import DAY_MS, Bytes32, Count, Hash, Micro, Ms, Node, NodeId, Small, Word

GOVERNORS_MAX = 16
PROPOSAL_MS = 7 * DAY_MS
"""How long a proposal stays open. That of an invitation ends with the invitation."""
FOUNDER = "founder"
"""The organisation of the founder's node, which has no operator. Its validator has this one."""
TREASURY = NodeId(b"quorate treasury".ljust(32, b"\0"))
"""The id of the governors' common treasury. It is the digest of no key."""
Accounts = Annotated[tuple[Node, ...], msgspec.Meta(max_length=GOVERNORS_MAX)]


class Governor(Part, frozen=True):
    """The member that signs for one organisation. It admits newcomers at `address`, and certifies their TLS keys under
    `authority_pem`. Both are empty until it has named them."""

    account: Node
    authority_pem: Pem
    address: Sentence


class Governors(Part, frozen=True):
    """`threshold` of the `members` decide. Each belongs to another organisation."""

    members: Annotated[tuple[Governor, ...], msgspec.Meta(max_length=GOVERNORS_MAX)]
    threshold: Small

    @property
    def accounts(self) -> tuple[NodeId, ...]:
        return tuple(one.account for one in self.members)

    def get(self, account: NodeId) -> Governor | None:
        return next((one for one in self.members if one.account == account), None)

    def approving(self, proposal: Proposal) -> tuple[NodeId, ...]:
        """The approvals that count. Those of former governors do not."""
        return tuple(account for account in self.accounts if account in proposal.approvers)

    def carry(self, proposal: Proposal) -> bool:
        return len(self.approving(proposal)) >= self.threshold


def first_governors(genesis: Genesis) -> Governors:
    rule = genesis.joining
    return Governors(tuple(Governor(key, b"", "") for key in rule.governors or (rule.authority,)), rule.approvals)


class InvitationTerms(Part, frozen=True):
    """Until `expires_ms`, the governor `sponsor` may admit so many `machines` of one `operator`, by its invitation
    `id`. `roles` are as in `Register`. Only with `node` among them may a machine bring a user."""

    sponsor: Node
    id: Word
    roles: Annotated[tuple[Word, ...], msgspec.Meta(max_length=3)]
    operator: Word
    neighbourhood: Word
    machines: Small
    expires_ms: Ms


class Appointment(Part, frozen=True):
    """These `accounts` replace the governors, and `threshold` of them decide."""

    accounts: Accounts
    threshold: Small


class TreasuryPayment(Part, frozen=True):
    """The treasury gives money `to` an account."""

    to: Node
    amount_micro: Micro


class Motion(Part, frozen=True):
    """What governors decide. It has exactly one field. `upgrade` is a protocol. `hand_over` is the sequencer, which
    may then hand the ledger over to validators."""

    invite: Annotated[InvitationTerms | None, Since(10)] = None
    remove: Annotated[Node | None, Since(10)] = None
    upgrade: Annotated[Small | None, Since(10)] = None
    appoint: Annotated[Appointment | None, Since(10)] = None
    pay: Annotated[TreasuryPayment | None, Since(10)] = None
    hand_over: Annotated[Node | None, Since(11)] = None


class Proposal(Part, frozen=True):
    """A motion that is open before `until_ms`. `number` is that of its first event. If it is an invitation, `used`
    machines have joined by it."""

    number: Count
    proposer: Node
    motion: Motion
    approvers: Accounts
    used: Small
    until_ms: Ms

    def ends_with(self, member: NodeId, operator: str) -> bool:
        """Whether this is an invitation by which the member could come back with new keys after its removal."""
        terms = self.motion.invite
        return terms is not None and (terms.sponsor == member or (self.used > 0 and terms.operator == operator))

    @property
    def places(self) -> int:
        """How many more machines may join by it."""
        return self.motion.invite.machines - self.used if self.motion.invite else 0


class Propose(Value, frozen=True, tag="propose"):
    """Transaction: a governor proposes `motion`, and approves it. If the same motion is open and is no payment, it
    approves that one. The transaction expires like a transfer."""

    first_protocol = 10

    network: Hash
    motion: Motion
    expires_ms: Ms
    nonce: Bytes32


class Approve(Value, frozen=True, tag="approve"):
    """Transaction: a governor approves the proposal with this number, or `withdraws` its approval. The transaction
    expires like a transfer."""

    first_protocol = 10

    network: Hash
    proposal: Count
    withdraws: bool
    expires_ms: Ms
    nonce: Bytes32


class NameDesk(Value, frozen=True, tag="name_desk"):
    """Transaction: a governor replaces its own `authority_pem` and `address`. It expires like a transfer."""

    first_protocol = 10

    network: Hash
    authority_pem: Pem
    address: Sentence
    expires_ms: Ms
    nonce: Bytes32


class ProposalChanged(Value, frozen=True, tag="proposal_changed"):
    """Ledger event: `transaction` has left `proposal` so. If it `is_done`, it has taken effect, and is closed. One
    without approvers is closed too. `number` counts the changes of members."""

    first_protocol = 10

    network: Hash
    number: Count
    transaction: Hash
    proposal: Proposal
    is_done: bool
    height: Count
    time_ms: Ms


class GovernorsChanged(Value, frozen=True, tag="governors_changed"):
    """Ledger event: these are the `governors` from now on. `number` counts the changes of members."""

    first_protocol = 10

    network: Hash
    number: Count
    governors: Governors
    height: Count
    time_ms: Ms

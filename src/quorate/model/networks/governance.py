"""Who governs a network, and how its governors decide (docs/adr/networks.md).

    Propose, by one governor ──▶ Approve, by others ──▶ passed, once `threshold` current governors approve

Both ledger events here are numbered as membership changes, so every node learns of the governors and their proposals.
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
"""How long a proposal stays open. A proposed invitation instead stays open until the invitation expires."""
FOUNDER = "founder"
"""The organisation of the founder's node, which has no operator. It is also the operator of the founder's validator."""
TREASURY = NodeId(b"quorate treasury".ljust(32, b"\0"))
"""The account id of the governors' common treasury. No key has this digest, so nobody can sign for it."""
Accounts = Annotated[tuple[Node, ...], msgspec.Meta(max_length=GOVERNORS_MAX)]


class Governor(Part, frozen=True):
    """The member that signs for one organisation. It admits new members at `address`, and signs their TLS certificates
    with the authority `authority_pem`. Both are empty until it has published them."""

    account: Node
    authority_pem: Pem
    address: Sentence


class Governors(Part, frozen=True):
    """The governors, each from a different organisation. A decision needs `threshold` of the `members`."""

    members: Annotated[tuple[Governor, ...], msgspec.Meta(max_length=GOVERNORS_MAX)]
    threshold: Small

    @property
    def accounts(self) -> tuple[NodeId, ...]:
        return tuple(one.account for one in self.members)

    def get(self, account: NodeId) -> Governor | None:
        return next((one for one in self.members if one.account == account), None)

    def approving(self, proposal: Proposal) -> tuple[NodeId, ...]:
        """Return the current governors that approve `proposal`. Approvals of former governors do not count."""
        return tuple(account for account in self.accounts if account in proposal.approvers)

    def carry(self, proposal: Proposal) -> bool:
        """Return whether enough current governors approve `proposal`."""
        return len(self.approving(proposal)) >= self.threshold


def first_governors(genesis: Genesis) -> Governors:
    rule = genesis.joining
    return Governors(tuple(Governor(key, b"", "") for key in rule.governors or (rule.authority,)), rule.approvals)


class InvitationTerms(Part, frozen=True):
    """Permission for the governor `sponsor` to admit up to `machines` machines of one `operator` with its invitation
    `id`, until `expires_ms`. `roles` are as in `Register`. Only the role `node` lets a machine register a user."""

    sponsor: Node
    id: Word
    roles: Annotated[tuple[Word, ...], msgspec.Meta(max_length=3)]
    operator: Word
    neighbourhood: Word  # a group of related operators
    machines: Small
    expires_ms: Ms


class Appointment(Part, frozen=True):
    """A motion to replace the governors with `accounts`, of which `threshold` must then approve each decision."""

    accounts: Accounts
    threshold: Small


class TreasuryPayment(Part, frozen=True):
    """A motion to pay `amount_micro` from the treasury to the account `to`."""

    to: Node
    amount_micro: Micro


class Motion(Part, frozen=True):
    """What the governors vote on. Exactly one field is set. `upgrade` is a protocol number. `hand_over` names the
    sequencer, which may then hand the ledger over to validators."""

    invite: Annotated[InvitationTerms | None, Since(10)] = None
    remove: Annotated[Node | None, Since(10)] = None
    upgrade: Annotated[Small | None, Since(10)] = None
    appoint: Annotated[Appointment | None, Since(10)] = None
    pay: Annotated[TreasuryPayment | None, Since(10)] = None
    hand_over: Annotated[Node | None, Since(11)] = None


class Proposal(Part, frozen=True):
    """A motion that is open until `until_ms`. `number` is the number of its first ledger event. For an invitation,
    `used` counts the machines that have joined with it."""

    number: Count
    proposer: Node
    motion: Motion
    approvers: Accounts
    used: Small
    until_ms: Ms

    def ends_with(self, member: NodeId, operator: str) -> bool:
        """Return whether this is an invitation with which `member` could rejoin with new keys after its removal."""
        terms = self.motion.invite
        return terms is not None and (terms.sponsor == member or (self.used > 0 and terms.operator == operator))

    @property
    def places(self) -> int:
        """How many more machines may join with this invitation."""
        return self.motion.invite.machines - self.used if self.motion.invite else 0


class Propose(Value, frozen=True, tag="propose"):
    """Transaction: a governor proposes `motion`, and approves it. If an equal motion is already open and is not a
    payment, the governor approves that instead. The transaction expires like a transfer."""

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
    """Transaction: a governor publishes its certificate and admission address. It expires like a transfer."""

    first_protocol = 10

    network: Hash
    authority_pem: Pem
    address: Sentence
    expires_ms: Ms
    nonce: Bytes32


class ProposalChanged(Value, frozen=True, tag="proposal_changed"):
    """Ledger event: `proposal` is in this state after `transaction`. `is_done` means that it has taken effect and is
    closed. A proposal without approvers is closed too. `number` counts the membership changes."""

    first_protocol = 10

    network: Hash
    number: Count
    transaction: Hash
    proposal: Proposal
    is_done: bool
    height: Count
    time_ms: Ms


class GovernorsChanged(Value, frozen=True, tag="governors_changed"):
    """Ledger event: these are the `governors` from now on. `number` counts the membership changes."""

    first_protocol = 10

    network: Hash
    number: Count
    governors: Governors
    height: Count
    time_ms: Ms

"""The whole state of the ledger, as one value with immutable tables, and the types of their rows.

Only accounts, their keys, their last anchors, membership changes, heads of contracts and notes are kept for ever.
`expiry.py` removes the rest:

- Offers go when they expire, and purchases and spent tickets when their key expires.
- Rosters (lists of eligible offers) go every hour, because an agreement can supply its roster again.
- Responses and settled escrows go after `RETAIN_MS`. Equivocation can be punished until then. No transfer or deposit is
  valid for longer, so a replayed transaction cannot move the money again.
- The mark that a job has had an escrow stays until the job expires.

`digest` is a running digest. It starts with the network id and covers every transaction with its signer, status and
events. The ledger is deterministic, so equal digests mean equal histories and equal states.

In all rows, `place` is the index of an event in the ledger's event log.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal, Protocol

import msgspec

from quorate.cohort.check_evidence import CheckTerms
from quorate.ledger.ballots import Ballots, JudgedTerms
from quorate.ledger.immutable_map import Table
from quorate.ledger.status_codes import Status
from quorate.ledger.validator_set import Council
from quorate.market.pricing import NO_METER, Meter
from quorate.model.agreement import Agreement, EscrowOpened, PanelMembers, Roster
from quorate.model.claim import Vote
from quorate.model.contracts.contract import Deployment
from quorate.model.contracts.contract_call import ContractCall
from quorate.model.dispute import Dispute
from quorate.model.history.anchor import Anchored
from quorate.model.network import Genesis
from quorate.model.networks.governance import Governors, Proposal, first_governors
from quorate.model.offer import Offer, Prices
from quorate.model.payments.channel import ChannelOpened
from quorate.model.payments.money import LeavingStake, Movement
from quorate.model.payments.note import NOTE_FEE_MICRO, NoteAdded
from quorate.model.payments.ticket import TicketKey, TicketsSold
from quorate.model.protocols import RULES, Rules
from quorate.model.runs.run_use import RunUse
from quorate.model.services.service import OpenService, ServiceRecord, ServiceSeat
from quorate.model.settlement import Settlement
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import DAY_MS, Digest, JobId, MicroCredits, NodeId
from quorate.model.users.key_recovery import NO_KEY_RECORD, KeyRecord

RETAIN_MS = DAY_MS
NEVER_MS = 1 << 62


class UptimeRecord(msgspec.Struct, frozen=True):
    """A provider's promise of uptime (`ledger.penalties.uptime_penalties`). Hours are numbered by `State.active_hours`.
    Those before `counted` are already accounted for, and the last offer shows presence for those before `covered`.
    `allowance` is the downtime that is still free of penalty, in thousandths of an hour."""

    per_mille: int = 0  # the promised uptime
    counted: int = 0
    covered: int = 0
    allowance: int = 0
    hours: int = 0  # the hours accounted since it began to promise uptime
    missed: int = 0  # how many of those it was absent


NO_UPTIME = UptimeRecord()


class AnchorRecord(msgspec.Struct, frozen=True):
    """The last anchor of a log, and the log index of its event."""

    anchored: Anchored
    place: int


class Surety(msgspec.Struct, frozen=True):
    """Stake that is locked until a full hour for the higher bonds of particular jobs (`ledger.penalties.sureties`)."""

    amount_micro: int
    until_ms: int


class Upload(msgspec.Struct, frozen=True):
    """The parts of a large result that a member has posted so far (`ledger.escrows.result_parts`), and when."""

    agreement: Digest
    parts: tuple[bytes, ...]
    time_ms: int


class PayoutOrder(msgspec.Struct, frozen=True):
    """An order to pay an account's earnings into notes of `amount_micro` with this Merkle `leaf`
    (`ledger.anonymity.shielded_payouts`). `due_micro` only counts earnings that are still in the balance."""

    amount_micro: MicroCredits
    leaf: bytes
    due_micro: int


class PoolRecord(msgspec.Struct, frozen=True):
    """Until when a provider's offers were to be valid, and until when it counts in the pool of checks without one."""

    offered_ms: int
    counted_ms: int


class Account(msgspec.Struct, frozen=True):
    """An account with its keys, money and offers.

    `bundle` has its current keys; its id is the digest of its first keys. `operator` is who runs its node, as the
    governors have confirmed. `offers` has the digests of its valid offers; those issued up to `withdrawn_ms` are
    withdrawn. `answer_by_ms` is the deadline of an unanswered roll call (a liveness check), or 0. Only members and
    former members have a `name`. It owes `lent_micro` to the treasury. `leaving` is withdrawn stake, which
    `stake_micro` does not include.
    """

    bundle: KeyBundle
    role: str
    operator: str
    balance_micro: int
    stake_micro: int
    offers: tuple[Digest, ...] = ()
    withdrawn_ms: int = 0
    answer_by_ms: int = 0
    name: str = ""
    neighbourhood: str = ""  # its group of related operators
    removed: bool = False  # its membership has ended
    lent_micro: int = 0
    leaving: tuple[LeavingStake, ...] = ()
    earned_micro: int = 0
    movements: tuple[Movement, ...] = ()
    uptime: UptimeRecord = NO_UPTIME
    channels: tuple[Digest, ...] = ()  # the payment channels in which it is the payer
    anchors: tuple[AnchorRecord, ...] = ()
    key_record: KeyRecord = NO_KEY_RECORD
    upload: Upload | msgspec.UnsetType = msgspec.UNSET
    sureties: tuple[Surety, ...] | msgspec.UnsetType = msgspec.UNSET
    payout_order: PayoutOrder | msgspec.UnsetType = msgspec.UNSET
    pool: PoolRecord | msgspec.UnsetType = msgspec.UNSET

    def bound_micro(self, now_ms: int) -> int:
        """Return how much of the stake is locked, at the Unix time `now_ms`, for the higher bonds of jobs."""
        return sum(surety.amount_micro for surety in self.sureties or () if now_ms < surety.until_ms)

    @property
    def leaving_micro(self) -> int:
        """The withdrawn stake that is still in its waiting period, in micro-credits."""
        return sum(part.amount_micro for part in self.leaving)


class PanelRecord(msgspec.Struct, frozen=True):
    """The providers drawn for a contract (`ledger.contract_panels`). Its calls are run by the first members of `order`
    with a valid offer for `engine` that costs at most `cost_max_micro`. `engine` is empty if members may run different
    ones. `beacon` decided the order, among this number of `operators`. `divided` is set once the members have
    contradicted each other so that no outcome could win."""

    order: tuple[NodeId, ...]
    beacon: Digest
    operators: int
    engine: str
    cost_max_micro: int
    time_ms: int
    divided: bool = False


class ContractRecord(msgspec.Struct, frozen=True):
    """A contract and its current head. `holders` are the nodes that should have the bytes of the state. `storage_micro`
    is what the deployer paid for storage on the ledger. It stays with the contract, and nobody can spend it."""

    deployment: Deployment
    state: Digest
    version: int
    balance_micro: int
    holders: tuple[NodeId, ...]
    storage_micro: int
    panel: PanelRecord | None = None


class RosterRecord(msgspec.Struct, frozen=True):
    """A roster (a job's eligible offers), verified at this `version` of the offers table, with summaries for reuse."""

    roster: Roster
    digest: Digest
    version: int
    expires_ms: int
    operators: int
    engines: frozenset[str]
    prices: Mapping[NodeId, Prices]
    tariffs: frozenset[Prices]  # the distinct price lists
    fuel_max: int
    memory_bytes_max: int


class OpenWindows(msgspec.Struct, frozen=True):
    """The open time windows in which members may commit and reveal on the ledger, and the evidence so far. `outputs`
    are the posted outputs of a contract call. `unstaked` has the signer of each ForceCommit that staked no bond."""

    cause: Literal["force", "cancel", "settle"]
    forced: bool  # a forced round, in which the ledger holds the vote itself
    commit_by_ms: int
    reveal_by_ms: int
    ballots: Ballots
    outputs: tuple[bytes, ...] = ()
    unstaked: tuple[NodeId, ...] = ()


class Told(msgspec.Struct, frozen=True):
    """The log index of an event, and the key (signer and id) of the transaction that it responded to."""

    place: int
    key: bytes


class UseReports(msgspec.Struct, frozen=True, omit_defaults=True):
    """The usage that members have reported for their runs. `rate` is the most fuel that the job can use in a
    millisecond. `ended_ms` is when the requester's side asked to end the job, or 0."""

    reports: tuple[tuple[NodeId, RunUse], ...] = ()
    rate: int = 0
    ended_ms: int = 0


class Deposit(msgspec.Struct, frozen=True):
    """An account's deposit, from its balance and its stake, for the data that it posts in one job
    (`ledger.escrows.deposits`). Of `posted_kib`, `needed_kib` are complete results and proofs, and `unfinished_kib` its
    incomplete last upload. `is_early`: it forced a round before the requester could have been late."""

    account: NodeId
    balance_micro: int = 0
    stake_micro: int = 0
    posted_kib: int = 0
    needed_kib: int = 0
    unfinished_kib: int = 0
    is_early: bool = False

    @property
    def held_micro(self) -> int:
        """The whole deposit, in micro-credits."""
        return self.balance_micro + self.stake_micro


class Escrow(msgspec.Struct, frozen=True):
    """The money of one agreement. With a `settlement`, the escrow is closed and empty.

    `balance_micro` includes `bond_micro`, the requester's bond. `deposit_micro` is extra, for a called contract.
    `told_opened` and `told_settled` locate the responses to the transactions that opened and closed the escrow. For a
    jury, it keeps the `job` and the `vote` that was paid for, unless `beyond_juries` says why no jury can rerun it.
    """

    terms: JudgedTerms
    opened: EscrowOpened
    job_expires_ms: int
    balance_micro: int
    bond_micro: int
    call: ContractCall | None = None
    deposit_micro: int = 0
    pending: OpenWindows | None = None
    settlement: Settlement | None = None
    slashed: tuple[NodeId, ...] = ()
    told_opened: Told | None = None
    told_settled: Told | None = None
    job: bytes = b""
    beyond_juries: str = ""
    vote: Vote | None = None
    dispute: Dispute | None = None
    uses: UseReports | msgspec.UnsetType = msgspec.UNSET
    """Set only while the escrow is open, and only if the protocol version at its draw pays for unfinished runs."""
    surety: Surety | msgspec.UnsetType = msgspec.UNSET
    deposits: tuple[Deposit, ...] | msgspec.UnsetType = msgspec.UNSET
    """Set only while the escrow is open. `balance_micro` does not include them."""
    added_micro: int | msgspec.UnsetType = msgspec.UNSET
    """What a check has added to the escrow since it was opened."""

    @property
    def agreement(self) -> Agreement:
        """The agreed terms of the job whose payment this escrow holds."""
        return self.terms.agreement

    @property
    def until_ms(self) -> int:
        """The Unix time until which the escrow is kept: a day after its settlement, or indefinitely while open."""
        return self.settlement.time_ms + RETAIN_MS if self.settlement else NEVER_MS


class Undrawn(msgspec.Struct, frozen=True):
    """An escrow whose money is held, but whose members are not drawn yet.

    `record` has the candidates, and `panel` the evidence of the draw for a contract call. `price_micro` excludes a
    call's deposit. `key` identifies the transaction that requested the escrow. `pledge_micro` is held in addition,
    either for the draw of a jury or as the fees for each member's `surety`.
    """

    agreement: Agreement
    agreement_id: Digest
    record: RosterRecord
    panel: PanelMembers | None
    call: ContractCall | None
    price_micro: int
    job_expires_ms: int
    key: bytes
    job: bytes = b""
    beyond_juries: str = ""
    dispute: Dispute | None = None
    meter: Meter = NO_METER
    pledge_micro: int = 0
    surety: Surety | msgspec.UnsetType = msgspec.UNSET
    check: CheckTerms | msgspec.UnsetType = msgspec.UNSET

    @property
    def deposit_micro(self) -> int:
        """The micro-credits that the job pays into the contract that it calls, or 0 if it calls none."""
        return self.call.deposit_micro if self.call else 0

    @property
    def held_micro(self) -> int:
        """The micro-credits that are held: the price, plus any deposit for a contract."""
        return self.price_micro + self.deposit_micro


class PostedLead(msgspec.Struct, frozen=True):
    """The first commitment of a check whose order is not drawn yet. `key` identifies the transaction that posted it."""

    agreement: Digest
    lead: NodeId
    commitment: Digest
    key: bytes


class Taken(msgspec.Struct, frozen=True):
    """A mark that a job has had its escrow. It stays until the job has expired and cannot be disputed any more."""

    agreement: Digest
    until_ms: int


class AskUse(msgspec.Struct, frozen=True):
    """The number of jobs that have used the offers for one `Ask` (a request for offers). They expire at `until_ms`."""

    jobs: int
    until_ms: int


class Answered(msgspec.Struct, frozen=True):
    """The first response to a transaction: its encoded events, and the log index of the first one. Responses that
    opened or closed an escrow are kept in the escrow instead. The text of a refusal is not kept, so that a later
    release can reword it and still reach the same state."""

    status: Status
    events: tuple[bytes, ...]
    place: int
    until_ms: int


class KeptEvent(msgspec.Struct, frozen=True):
    """An event that the ledger may have to send again, and its index in the log."""

    event: bytes
    place: int


class CaseRecord(msgspec.Struct, frozen=True):
    """A disputed job. Its jurors are the first of `order` with a valid offer that costs at most `cost_max_micro`.

    `node` is the requester's node of the job, and is notified if the result is `refuted`. Only then does the `accuser`
    get its pledge back. If the job is itself a jury that refuted a result, this is an appeal, and `overturned` is that
    result.
    """

    order: tuple[NodeId, ...]
    beacon: Digest
    operators: int
    cost_max_micro: int
    node: NodeId
    time_ms: int
    until_ms: int
    accuser: NodeId
    pledge_micro: int
    overturned: Dispute | None
    refuted: KeptEvent | None = None
    surety: Surety | msgspec.UnsetType = msgspec.UNSET
    burnt: tuple[tuple[NodeId, int], ...] | msgspec.UnsetType = msgspec.UNSET
    """The sureties that the refutation has burnt. In an appeal, those that the `overturned` members have lost."""


class LostScore(msgspec.Struct, frozen=True):
    """The `score` that an operator would have if neither `job` nor any later job had been refuted. It is kept until
    `until_ms`, the latest time at which an appeal can end."""

    job: JobId
    score: int
    until_ms: int


class TicketFund(msgspec.Struct, frozen=True):
    """The money behind the tickets of one issuing key. `sales` is its newest event, at `place` in the log."""

    sales: TicketsSold
    place: int
    redeemed: int = 0  # a number of tickets

    @property
    def key(self) -> TicketKey:
        """The issuer's public key for these anonymous payment tickets, with their value and period."""
        return self.sales.key

    @property
    def left_micro(self) -> int:
        """The value of the anonymous payment tickets that are sold but not yet redeemed, in micro-credits."""
        return (self.sales.sold - self.redeemed) * self.key.amount_micro


class Purchase(msgspec.Struct, frozen=True):
    """A ticket that is paid for. `blinded` is emptied when the issuer signs; only then is its money in the fund."""

    key: Digest
    buyer: NodeId
    blinded: bytes


class NoteTree(msgspec.Struct, frozen=True):
    """The Merkle tree of the notes of one kind. `newest` is at `place` in the log. `peaks` suffice to append a leaf."""

    newest: NoteAdded
    place: int
    peaks: bytes
    spent: int

    @property
    def held_micro(self) -> int:
        """The micro-credits of the unspent notes in this tree, plus all fees for notes, which nobody can spend."""
        return (self.newest.size - self.spent) * self.newest.kind.amount_micro + self.newest.size * NOTE_FEE_MICRO


class NoteRow(msgspec.Struct, frozen=True):
    """A leaf, with its tree's root and number of distinct accounts (the anonymity set) just after it was added."""

    leaf: bytes
    root: bytes
    accounts: int


class ChannelRecord(msgspec.Struct, frozen=True):
    """An open payment channel. `ends_ms` is the end of the window that the payer's closing started, or 0."""

    opened: ChannelOpened
    place: int
    drawn_micro: int = 0  # the total that the payee has redeemed
    ends_ms: int = 0

    @property
    def held_micro(self) -> int:
        """The micro-credits in the payment channel that have not yet been paid to the payee."""
        return self.opened.amount_micro - self.drawn_micro


class ServiceRow(msgspec.Struct, frozen=True):
    """A hosted service. Only its `record` is published.

    `reserve` lists the operators that are next in line to host a voting replica or a copy. Members that `joined` since
    the last bill get nothing of the next one; replicas that left voluntarily (`parted`) still get their part. `debts`
    are unpaid earnings of members. `former_day_micro` is the highest daily spending limit under which unpaid work may
    have been done. The last event has `height`, `time_ms` and the log index `place`, which is None if the record has
    since changed through expiry alone.
    """

    record: ServiceRecord
    reserve: tuple[str, ...]
    joined: tuple[NodeId, ...] = ()
    parted: tuple[ServiceSeat, ...] = ()
    debts: tuple[tuple[NodeId, int], ...] = ()
    former_day_micro: int = 0
    ended_ms: int = 0
    is_refunded: bool = False
    height: int = 0
    time_ms: int = 0
    place: int | None = None

    @property
    def is_live(self) -> bool:
        """Whether the web service has not ended; it may be running or stopped."""
        return self.record.status != "ended"


class Past(Protocol):
    """The archive of rows that are no longer in memory (`ledger.storage.archive`)."""

    def over(self, state: State, below: int) -> State:
        """Return the state, with its tables also reading the archived rows of blocks below height `below`."""


class State(msgspec.Struct, frozen=True, kw_only=True):
    """The ledger at one moment.

    - `supply_micro` is the sum of all money; it never changes. `events` counts the events in the log.
    - `used` counts this hour's uses of quotas (`ledger.rate_limits`). `active_hours` counts the hours that had a block.
    - `ids` maps the short ids that contracts use to the ids of accounts and contracts.
    - `undrawn` (escrows), `undrawn_panels` (contracts, with the requesting transactions) and `undrawn_services` (by
      signer and transaction id) and `posted_leads` wait for a draw in the next block.
    - `changes` has the membership changes by number. `service_names` has the services that have not ended.
    - `roll` is the latest roll call (a liveness check); an answer to it counts for all earlier ones too.
    - `scores` has the changed reputation scores by operator, and `lost_scores` those that appeals could restore, oldest
      first.
    - `pot_micro` has the network fees of `pot_hour`, and `earners` what each account earned in that hour.
    - Keys in the tables of notes begin with the digest of the notes' kind.
    - `upgraded_to` is 0 until the first upgrade. Snapshots omit it, and each later field, while it has its default.
    """

    network: Digest
    genesis: Genesis
    sequencers: frozenset[NodeId]
    supply_micro: int
    digest: Digest
    height: int
    time_ms: int
    accounts: Table[NodeId, Account]
    components: Table[bytes, NodeId]  # the account of each public signing key
    changes: Table[int, KeptEvent]
    contracts: Table[Digest, ContractRecord]
    ids: Table[bytes, bytes]
    offers: Table[Digest, Offer]
    offers_version: int
    rosters: Table[Digest, RosterRecord]
    escrows: Table[Digest, Escrow]
    undrawn: Table[Digest, Undrawn]
    undrawn_panels: Table[Digest, tuple[bytes, ...]]
    jobs: Table[JobId, Taken]
    asks: Table[Digest, AskUse]
    channels: Table[Digest, ChannelRecord]
    services: Table[Digest, ServiceRow]
    service_names: Table[str, Digest]
    undrawn_services: Table[bytes, OpenService]
    answered: Table[bytes, Answered]  # recent first responses, except those kept with an escrow
    used: Table[tuple[bytes, str], int]
    ticket_funds: Table[Digest, TicketFund]
    purchases: Table[bytes, Purchase]
    ticket_buyers: Table[tuple[Digest, NodeId], bool]  # a set of (issuing key, buyer)
    spent_tickets: Table[tuple[Digest, bytes], bool]
    note_trees: Table[Digest, NoteTree]
    notes: Table[tuple[Digest, int], NoteRow]
    note_owners: Table[tuple[Digest, NodeId], bool]
    spent_notes: Table[tuple[Digest, bytes], KeptEvent]
    noted_jobs: Table[JobId, bool]  # jobs whose result has become a note
    scores: Table[str, int]
    lost_scores: Table[str, tuple[LostScore, ...]]
    cases: Table[JobId, CaseRecord]
    active_hours: int
    pot_micro: int
    pot_hour: int
    earners: Table[NodeId, int]
    roll: KeptEvent | None
    council: Council  # the history of the validators
    events: int
    swept_hour: int  # the hour (since 1970) of the last removal of expired rows
    past: Past | None
    upgraded_to: int = 0
    named_governors: Governors | None = None  # None while those of the genesis apply
    proposals: tuple[Proposal, ...] = ()
    treasury_micro: int | None = None
    """None while the treasury is an account (`ledger.treasury`)."""
    posted_leads: tuple[PostedLead, ...] = ()

    @property
    def protocol(self) -> int:
        """The version number of the protocol that the network currently follows."""
        return self.upgraded_to or self.genesis.version

    @property
    def governors(self) -> Governors:
        """The accounts that currently administer the network, and how many of them must approve a decision."""
        return self.named_governors or first_governors(self.genesis)

    @property
    def rules(self) -> Rules:
        """The ledger's feature switches for the protocol version in force."""
        return RULES[self.protocol]

    @property
    def has_validators(self) -> bool:
        """Whether validators order the ledger, since its genesis or since its sequencer has handed over."""
        return bool(self.council.keys)

    @property
    def draws_in_next_block(self) -> bool:
        """Whether a draw waits for the next block's randomness. Under validators it always does."""
        return bool(self.genesis.draw_blocks) or self.has_validators

    @property
    def awaits_block(self) -> bool:
        """Whether a job, contract or web service waits for the next block's randomness to have its providers drawn."""
        return bool(self.undrawn or self.undrawn_panels or self.undrawn_services or self.posted_leads)

    def bundle(self, account: NodeId) -> KeyBundle | None:
        """Return the current keys of `account` for checking signatures, or None if it is not registered."""
        row = self.accounts.get(account)
        return row.bundle if row else None


def replace(state: State, **changes: Any) -> State:
    """Return a copy of the state with the given fields changed."""
    return msgspec.structs.replace(state, **changes)


def with_account(state: State, key: NodeId, **changes: Any) -> State:
    """Return the state with the given fields of account `key` changed."""
    account = msgspec.structs.replace(state.accounts[key], **changes)
    return replace(state, accounts=state.accounts.put(key, account))


def with_contract(state: State, key: Digest, record: ContractRecord) -> State:
    """Return the state with `record` stored as contract `key`."""
    return replace(state, contracts=state.contracts.put(key, record))


def with_escrow(state: State, escrow: Escrow) -> State:
    """Return the state with `escrow` stored under its agreement."""
    return replace(state, escrows=state.escrows.put(escrow.terms.agreement_id, escrow))


def with_service(state: State, row: ServiceRow) -> State:
    """Return the state with `row` stored under its service."""
    return replace(state, services=state.services.put(row.record.service, row))


def credit_account(state: State, key: NodeId, amount_micro: int) -> State:
    """Add `amount_micro` to the free balance of `key`.

    A negative amount is a debit. The caller checks that the balance covers it, and books the other side.
    """
    return with_account(state, key, balance_micro=state.accounts[key].balance_micro + amount_micro)


def key_parts(bundle: KeyBundle) -> tuple[bytes, ...]:
    """Return the public signing keys (Ed25519 and ML-DSA) in a bundle. No two accounts may share one (R9)."""
    return tuple(part for part in (bundle.ed25519, bundle.ml_dsa) if part)


def withdraw_offers(state: State, key: NodeId, issued_ms: int) -> State:
    """Withdraw every offer of `key` that was issued up to the Unix time `issued_ms`. The account keeps this time, so
    that a replay of an old transaction cannot bring an offer back."""
    account = state.accounts[key]
    offers = state.offers
    gone = {offer for offer in account.offers if offers[offer].issued_ms <= issued_ms}
    for offer in gone:
        offers = offers.without(offer)
    left = tuple(offer for offer in account.offers if offer not in gone)
    state = with_account(state, key, offers=left, withdrawn_ms=max(issued_ms, account.withdrawn_ms))
    return replace(state, offers=offers, offers_version=state.offers_version + 1) if gone else state

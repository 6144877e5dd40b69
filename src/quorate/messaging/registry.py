"""Maps type tags to types, for messages and for ledger events, and defines which messages are signed.

A statement is signed if a third party may have to verify it: evidence for receipts and settlements, and every
transaction. Other statements are not signed. The connection's certificate authenticates their sender, and they carry
their own proof where they need one (docs/adr/networks.md, docs/adr/ledger.md).
"""

from __future__ import annotations

from functools import lru_cache

from quorate.model.agreement import EscrowOpened
from quorate.model.assignment import Ack, Assignment, Brief, CancelAck, CancelOrder, Started
from quorate.model.checks import AskClaim, ConfirmersDrawn
from quorate.model.claim import Commit, Delivery, DeliveryAck, ForwardOpening, Opening, RoundAbort, RoundClose
from quorate.model.contracts.evm import AskEvmSignature, EvmSignatureGiven
from quorate.model.dispute import AskCase, AskExhibits, CaseNews, Refuted
from quorate.model.enclave import EnclaveChallenge, MemberEvidence
from quorate.model.history.anchor import Anchored, AnchorNews, AskAnchor
from quorate.model.history.history_pin import AskLogRoot, LogRootNews
from quorate.model.history.ledger_events import Deployed, PanelDrawn, Registered, WindowsOpened
from quorate.model.market.friends import Tab, Vouched
from quorate.model.market.preemption import KeepMachines, MachinesKept, Stopping
from quorate.model.market.request_for_offers import AskReply
from quorate.model.market.score_feed import AskScores, ScoreNews
from quorate.model.market.slot_queue import AskQueue, QueueNews
from quorate.model.network_membership import AskMembers, Joined, MemberNews, Removed
from quorate.model.networks.governance import GovernorsChanged, ProposalChanged
from quorate.model.networks.node_departure import AskObligations, Goodbye, Obligations
from quorate.model.networks.upgrade import Upgraded
from quorate.model.nodes.job_copies import AskJobCopy, JobCopyNews, KeepJobCopy
from quorate.model.nodes.ledger_copies import CopyKept, KeepCopy
from quorate.model.payments.channel import AskChannel, AskVoucher, ChannelDrawn, ChannelNews, ChannelOpened, Voucher
from quorate.model.payments.money import AccountNews, AskAccount
from quorate.model.payments.note import AskNotes, NoteNews
from quorate.model.payments.ticket import AskTickets, TicketNews
from quorate.model.runs.live_log import AskLog, LogPart, Pulse
from quorate.model.serialization.codec import Value, type_tag, type_tag_in
from quorate.model.services import service_bodies, service_reads, service_replication
from quorate.model.services.service import AskServices, ServiceChanged, ServiceNews
from quorate.model.services.service_admin_calls import SealedCall, SealedReply
from quorate.model.services.service_bill import BillSigned, MemberTally
from quorate.model.services.service_release import AskServiceKey, GiveServiceKey
from quorate.model.services.service_traffic import ReadWithdrawn
from quorate.model.settlement import Settlement
from quorate.model.signing.signed_statements import Hello, Proven
from quorate.model.transaction import Answer, AskContract, AskOffer, AskStanding, ContractHead, Standing
from quorate.model.users.key_recovery import AskChange, AskKeys, KeyNews, KeysReplaced
from quorate.model.validators import AskEngine, AskHandovers, EngineAnswer, Handover, ValidatorPulse

_MESSAGES: tuple[type[Value], ...] = (
    Ack,
    AskClaim,
    Assignment,
    Brief,
    CancelAck,
    CancelOrder,
    Commit,
    Delivery,
    DeliveryAck,
    MemberEvidence,
    Opening,
    RoundAbort,
    RoundClose,
    Started,
    Stopping,
    Voucher,
)
VALUES: dict[str, type[Value]] = {type_tag(kind): kind for kind in _MESSAGES}
_ANSWERS: tuple[type[Value], ...] = (
    AccountNews,
    AnchorNews,
    Answer,
    CaseNews,
    ChannelNews,
    ContractHead,
    KeyNews,
    LogRootNews,
    NoteNews,
    Obligations,
    ScoreNews,
    ServiceNews,
    Standing,
    TicketNews,
)
LEDGER_ANSWERS: frozenset[str] = frozenset(type_tag(kind) for kind in _ANSWERS)
"""The type tags of ledger responses that carry no proof. They count once enough validators send the same bytes."""
_PLAIN: tuple[type[Value], ...] = (
    *_ANSWERS,
    AskAccount,
    AskAnchor,
    AskChannel,
    AskScores,
    AskCase,
    AskClaim,
    AskExhibits,
    AskContract,
    AskEngine,
    AskChange,
    AskKeys,
    AskEvmSignature,
    EvmSignatureGiven,
    AskLog,
    AskLogRoot,
    AskMembers,
    AskNotes,
    AskObligations,
    AskOffer,
    AskQueue,
    AskStanding,
    AskTickets,
    AskVoucher,
    Brief,
    Delivery,
    EnclaveChallenge,
    EngineAnswer,
    ForwardOpening,
    Goodbye,
    Hello,
    LogPart,
    MemberEvidence,
    MemberNews,
    Opening,
    Proven,
    Pulse,
    QueueNews,
    AskReply,
    Started,
    Stopping,
    KeepMachines,
    MachinesKept,
    KeepCopy,
    CopyKept,
    KeepJobCopy,
    AskJobCopy,
    JobCopyNews,
    Tab,
    Vouched,
    AskHandovers,
    Handover,
    ValidatorPulse,
    AskServiceKey,
    AskServices,
    GiveServiceKey,
    service_replication.LeaderDoubted,
    service_replication.LetterSent,
    service_replication.MessageRefused,
    service_replication.MessageSent,
    service_replication.MessageServed,
    SealedCall,
    SealedReply,
    service_replication.SeatBeat,
    service_replication.SlotDrafted,
    service_replication.DraftRan,
    service_replication.SlotOpened,
    service_replication.SlotRan,
    service_replication.VowGiven,
    BillSigned,
    MemberTally,
    service_bodies.AskBodyChunks,
    service_bodies.BodyChunksGiven,
    service_bodies.UploadReport,
    service_reads.AskEvents,
    service_reads.AskOutlook,
    service_reads.AskRead,
    service_reads.AskSitePieces,
    service_reads.EventsShown,
    service_reads.OutlookShown,
    service_reads.ReadPassed,
    service_reads.ReadServed,
    service_reads.SitePiecesGiven,
    ReadWithdrawn,
)
PLAIN: frozenset[str] = frozenset(type_tag(kind) for kind in _PLAIN)
"""The type tags of statements that are not signed."""
_EVENTS: tuple[type[Value], ...] = (
    Anchored,
    ChannelDrawn,
    ChannelOpened,
    ConfirmersDrawn,
    Deployed,
    EscrowOpened,
    GovernorsChanged,
    Joined,
    KeysReplaced,
    PanelDrawn,
    ProposalChanged,
    Refuted,
    Registered,
    Removed,
    ServiceChanged,
    Settlement,
    Upgraded,
    WindowsOpened,
)
_EVENT_TYPES = {type_tag(kind): kind for kind in _EVENTS}


@lru_cache(maxsize=1)  # several handlers look up the same event in succession
def event_type(event: bytes) -> type[Value] | None:
    """Return the type of an encoded ledger event, or None if its type tag is unknown."""
    return _EVENT_TYPES.get(type_tag_in(event))

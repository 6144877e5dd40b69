"""Maps type tags to types, for messages and for ledger events, and says which messages are signed.

A statement is signed if somebody other than its receiver may have to believe it: evidence for receipts and settlements,
and every transaction. Other statements are not signed. Their sender is known from the certificate of the connection,
and they carry their own proof where they need one (docs/adr/0021, 0046)."""

from __future__ import annotations

from typing import ClassVar

from quorate.model.agreement import EscrowOpened
from quorate.model.anchor import Anchored, AnchorNews, AskAnchor
from quorate.model.ask import AskReply
from quorate.model.assignment import Ack, Assignment, Brief, CancelAck, CancelOrder, Started
from quorate.model.channel import AskChannel, AskVoucher, ChannelDrawn, ChannelNews, ChannelOpened, Voucher
from quorate.model.claim import Commit, Delivery, DeliveryAck, Opening, RoundAbort, RoundClose
from quorate.model.codec import Value, type_tag, type_tag_in
from quorate.model.departure import AskObligations, Goodbye, Obligations
from quorate.model.dispute import AskCase, AskExhibits, CaseNews, Refuted
from quorate.model.enclave import EnclaveChallenge, MemberEvidence
from quorate.model.evidence import Hello, Proven
from quorate.model.evm import AskEvmSignature, EvmSignatureGiven
from quorate.model.friends import Tab, Vouched
from quorate.model.ledger_events import Deployed, PanelDrawn, Registered, WindowsOpened
from quorate.model.live_log import AskLog, LogPart, Pulse
from quorate.model.members import AskMembers, Joined, MemberNews, Removed
from quorate.model.money import AccountNews, AskAccount
from quorate.model.note import AskNotes, NoteNews
from quorate.model.preemption import KeepMachines, MachinesKept, Stopping
from quorate.model.recovery import AskChange, AskKeys, KeyNews, KeysReplaced
from quorate.model.scores import AskScores, ScoreNews
from quorate.model.service import AskServices, ServiceChanged, ServiceNews
from quorate.model.service_admin_calls import SealedCall, SealedReply
from quorate.model.service_bill import BillSigned, MemberTally
from quorate.model.service_reads import (
    AskEvents,
    AskOutlook,
    AskRead,
    AskSitePieces,
    EventsShown,
    OutlookShown,
    ReadPassed,
    ReadServed,
    SitePiecesGiven,
)
from quorate.model.service_release import AskServiceKey, GiveServiceKey
from quorate.model.service_replication import (
    LeaderDoubted,
    LetterSent,
    MessageRefused,
    MessageSent,
    MessageServed,
    SeatBeat,
    SlotOpened,
    SlotRan,
    VowGiven,
)
from quorate.model.settlement import Settlement
from quorate.model.ticket import AskTickets, TicketNews
from quorate.model.transaction import Answer, AskContract, AskOffer, AskStanding, ContractHead, Standing
from quorate.model.upgrade import Upgraded
from quorate.model.validators import AskEngine, AskHandovers, EngineAnswer, Handover, ValidatorPulse

_MESSAGES: tuple[type[Value], ...] = (
    Ack,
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
_PLAIN: tuple[type[Value], ...] = (
    AccountNews,
    AnchorNews,
    Answer,
    AskAccount,
    AskAnchor,
    AskChannel,
    AskScores,
    ScoreNews,
    AskCase,
    AskExhibits,
    CaseNews,
    AskContract,
    AskEngine,
    AskChange,
    AskKeys,
    KeyNews,
    AskEvmSignature,
    EvmSignatureGiven,
    AskLog,
    AskMembers,
    AskNotes,
    NoteNews,
    AskObligations,
    AskOffer,
    AskStanding,
    AskTickets,
    AskVoucher,
    Brief,
    ChannelNews,
    ContractHead,
    Delivery,
    EnclaveChallenge,
    EngineAnswer,
    Goodbye,
    Hello,
    LogPart,
    MemberEvidence,
    MemberNews,
    Obligations,
    Opening,
    Proven,
    Pulse,
    AskReply,
    Standing,
    Started,
    Stopping,
    KeepMachines,
    MachinesKept,
    Tab,
    TicketNews,
    Vouched,
    AskHandovers,
    Handover,
    ValidatorPulse,
    AskServiceKey,
    AskServices,
    GiveServiceKey,
    LeaderDoubted,
    LetterSent,
    MessageRefused,
    MessageSent,
    MessageServed,
    SealedCall,
    SealedReply,
    SeatBeat,
    ServiceNews,
    SlotOpened,
    SlotRan,
    VowGiven,
    BillSigned,
    MemberTally,
    AskEvents,
    AskOutlook,
    AskRead,
    AskSitePieces,
    EventsShown,
    OutlookShown,
    ReadPassed,
    ReadServed,
    SitePiecesGiven,
)
PLAIN: frozenset[str] = frozenset(type_tag(kind) for kind in _PLAIN)
"""The type tags of statements that are not signed."""
_ANSWERS: tuple[type[Value], ...] = (
    AccountNews,
    AnchorNews,
    Answer,
    CaseNews,
    ChannelNews,
    ContractHead,
    KeyNews,
    NoteNews,
    Obligations,
    ScoreNews,
    ServiceNews,
    Standing,
    TicketNews,
)
LEDGER_ANSWERS: frozenset[str] = frozenset(type_tag(kind) for kind in _ANSWERS)
"""The type tags of what the ledger says without a proof. Enough validators must send the same bytes."""


class Events:
    """Decodes ledger events. An event names its type tag, which is read first to find the type."""

    _kinds: ClassVar[dict[str, type[Value]]] = {
        type_tag(kind): kind
        for kind in (
            Anchored,
            ChannelDrawn,
            ChannelOpened,
            Deployed,
            EscrowOpened,
            Joined,
            KeysReplaced,
            PanelDrawn,
            Refuted,
            Registered,
            Removed,
            ServiceChanged,
            Settlement,
            Upgraded,
            WindowsOpened,
        )
    }

    def of(self, event: bytes) -> type[Value] | None:
        return self._kinds.get(type_tag_in(event))


EVENTS = Events()

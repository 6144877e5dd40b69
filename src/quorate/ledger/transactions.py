"""The table of transactions: one row for each, with its rule and its flags.

To add one, define its type in `model/` with a field `network`, write its rule, and add a row.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, NamedTuple, TypeVar

from quorate.crypto.digests import body_digest
from quorate.errors import MalformedBytes
from quorate.ledger import accounts, anchors, channels, contract_panels, contracts
from quorate.ledger.anonymity import notes, shielded_payouts, tickets
from quorate.ledger.escrows import checks, escrow, escrow_close, forced_rounds, liveness_challenges, proofs
from quorate.ledger.hosting import service_bills, services
from quorate.ledger.membership import (
    governance,
    key_recovery,
    registry,
    sequencer_handover,
    upgrades,
    validator_changes,
)
from quorate.ledger.penalties import slashing
from quorate.ledger.rule import AuthenticatedTx, Done, Incoming
from quorate.ledger.state import State
from quorate.model import transaction
from quorate.model.checks import DrawConfirmers, ExtendEscrow
from quorate.model.history.anchor import Anchor
from quorate.model.networks.governance import Approve, NameDesk, Propose
from quorate.model.networks.upgrade import Upgrade
from quorate.model.payments.channel import DrawChannel, OpenChannel
from quorate.model.payments.note import AddNote, ShieldPayouts, SpendNote
from quorate.model.payments.ticket import BuyTicket, RedeemTicket, SignTicket, TicketKey
from quorate.model.runs.run_use import ReportUse
from quorate.model.serialization.codec import Value, decode, type_tag
from quorate.model.services.service import ChangeService, NameLeader, OpenService
from quorate.model.services.service_bill import PostBill
from quorate.model.signing.signed_statements import Signed
from quorate.model.users.key_recovery import HoldShares, NameRecovery, ReplaceKeys
from quorate.model.validators import Endorse, RetireSequencer, TakeSeat

T = TypeVar("T", bound=Value)


class Row(NamedTuple, Generic[T]):
    """One type of transaction, the rule that applies it, and who may post it when."""

    kind: type[T]
    rule: Callable[[State, Incoming[T]], Done]
    is_new_work: bool = False
    """A replica postpones such transactions while its disk is nearly full, so running agreements can still end."""
    is_closed_to_removed: bool = False
    """A removed account may not post it. It can still transfer its money and end its jobs, through a member."""
    is_open_to_sequencers: bool = False
    """The ledger's own keys may post it without an account, so that no escrow stays open because a party is gone."""
    is_open_to_strangers: bool = False
    """Anybody may post it without an account."""
    awaits_draw: bool = False
    """If it succeeds without an event, the next block draws the members, and the response is sent with that event."""
    has_proof: bool = False
    """Its rule gets a proof's verdict from `BlockContext.judge`, so a replica verifies it outside its main loop."""


_ROWS: tuple[Row[Any], ...] = (
    Row(transaction.Register, registry.register_account, is_new_work=True, is_open_to_strangers=True),
    Row(transaction.Remove, registry.remove_member),
    Row(HoldShares, key_recovery.hold_shares, is_new_work=True),
    Row(NameRecovery, key_recovery.set_recovery_key, is_new_work=True),
    Row(ReplaceKeys, key_recovery.replace_keys),
    Row(transaction.TransferCredits, accounts.transfer_credits, is_new_work=True),
    Row(transaction.DepositStake, accounts.deposit_stake, is_new_work=True, is_closed_to_removed=True),
    Row(transaction.TakeStake, accounts.take_stake, is_new_work=True),
    Row(transaction.Deploy, contracts.deploy_contract, is_new_work=True, is_closed_to_removed=True),
    Row(transaction.PostOffer, accounts.post_offer, is_new_work=True, is_closed_to_removed=True),
    Row(transaction.WithdrawOffer, accounts.withdraw_offer),
    Row(transaction.OpenEscrow, escrow.open_escrow, is_new_work=True, is_closed_to_removed=True, awaits_draw=True),
    Row(DrawConfirmers, checks.post_lead, awaits_draw=True),
    Row(ExtendEscrow, checks.extend_escrow),
    Row(transaction.Settle, escrow_close.settle_agreement),
    Row(transaction.Cancel, escrow_close.cancel_agreement),
    Row(ReportUse, escrow_close.report_use),
    Row(transaction.Expire, escrow_close.expire_agreement, is_open_to_sequencers=True),
    Row(transaction.ForceRound, forced_rounds.force_round),
    Row(transaction.ForceCommit, forced_rounds.force_commit),
    Row(transaction.ForceReveal, forced_rounds.force_reveal),
    Row(transaction.PostResultPart, forced_rounds.post_result_part, is_new_work=True),
    Row(transaction.CloseForced, escrow_close.close_forced, is_open_to_sequencers=True),
    Row(transaction.CheckProof, proofs.check_proof, has_proof=True),
    Row(transaction.Equivocation, slashing.punish_equivocation),
    Row(transaction.DrawPanel, contract_panels.draw_panel, is_closed_to_removed=True, awaits_draw=True),
    Row(transaction.CallRoll, liveness_challenges.call_roll, is_closed_to_removed=True),
    Row(transaction.Present, liveness_challenges.answer_roll_call),
    Row(TakeSeat, validator_changes.take_seat),
    Row(Endorse, validator_changes.endorse_validators),
    Row(RetireSequencer, sequencer_handover.retire_sequencer, is_open_to_sequencers=True),
    Row(TicketKey, tickets.post_ticket_key, is_new_work=True, is_closed_to_removed=True),
    Row(BuyTicket, tickets.buy_ticket, is_new_work=True),
    Row(SignTicket, tickets.sign_ticket),
    Row(RedeemTicket, tickets.redeem_ticket),
    Row(AddNote, notes.add_note, is_new_work=True),
    Row(SpendNote, notes.spend_note, is_new_work=True, is_closed_to_removed=True, has_proof=True),
    Row(ShieldPayouts, shielded_payouts.set_payout_order, is_new_work=True),
    Row(OpenChannel, channels.open_channel, is_new_work=True, is_closed_to_removed=True),
    Row(DrawChannel, channels.draw_channel),
    Row(Anchor, anchors.anchor_log, is_new_work=True, is_closed_to_removed=True),
    Row(OpenService, services.open_service, is_new_work=True, is_closed_to_removed=True, awaits_draw=True),
    Row(ChangeService, services.change_service),
    Row(NameLeader, services.name_leader),
    Row(PostBill, service_bills.post_bill),
    Row(Propose, governance.propose_motion, is_closed_to_removed=True),
    Row(Approve, governance.approve_proposal, is_closed_to_removed=True),
    Row(NameDesk, governance.set_admission_endpoint, is_closed_to_removed=True),
    Row(Upgrade, upgrades.upgrade_protocol),
)
TRANSACTIONS: dict[str, Row[Any]] = {type_tag(row.kind): row for row in _ROWS}


def read_transaction(signed: Signed) -> AuthenticatedTx:
    """Decode a signed transaction without verifying the signature. Raise MalformedBytes for any other statement."""
    row = TRANSACTIONS.get(signed.noun)
    if row is None:
        raise MalformedBytes(
            "a signed statement that was submitted to the ledger is not a transaction",
            field="noun",
            evidence=signed.body[:256],
        )
    return AuthenticatedTx(body_digest(signed.noun, signed.body), signed, decode(signed.body, row.kind))

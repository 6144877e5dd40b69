"""The status codes of the ledger's responses, in order of precedence. If a transaction fails several checks, its status
is the one that comes first here.

A refusal changes nothing. It is final for that transaction, unless it is in `NOT_YET`. Those refusals depend on the
clock, on other transactions, or on batch signatures that are sent separately, so the same bytes may be posted again.
"""

from __future__ import annotations

from enum import StrEnum


class Status(StrEnum):
    """The status of a transaction. The names are part of signed responses: never rename or reuse one."""

    OK = "ok"

    # the signer and the network, then whether the quoted statements can be decoded
    NOT_IN_FORCE = "not_in_force"  # needs a newer protocol version
    WRONG_NETWORK = "wrong_network"
    SIGNER_UNREGISTERED = "signer_unregistered"
    REMOVED = "removed"
    MALFORMED = "malformed"
    OTHER_NETWORK = "other_network"

    # registration
    BUNDLE_MISMATCH = "bundle_mismatch"
    OPERATOR_SELF_NAMED = "operator_self_named"
    SUITE_REFUSED = "suite_refused"
    WEAK_KEY = "weak_key"
    ROLE_UNKNOWN = "role_unknown"
    ALREADY_REGISTERED = "already_registered"
    KEY_SHARED = "key_shared"

    # contracts
    ALREADY_DEPLOYED = "already_deployed"
    ID_TAKEN = "id_taken"
    PROOF_TOO_WEAK = "proof_too_weak"

    # members
    NAME_INVALID = "name_invalid"
    NAME_TAKEN = "name_taken"
    NEIGHBOURHOOD_MISMATCH = "neighbourhood_mismatch"  # a neighbourhood is a group of related operators
    IRREMOVABLE = "irremovable"

    # amounts
    AMOUNT_ZERO = "amount_zero"
    TO_ITSELF = "to_itself"
    ACCOUNT_UNKNOWN = "account_unknown"

    # the target of the transaction, and who is authorised for it
    UNKNOWN_AGREEMENT = "unknown_agreement"
    UNKNOWN_CHANNEL = "unknown_channel"
    UNKNOWN_SERVICE = "unknown_service"
    ALREADY_SETTLED = "already_settled"
    NOT_AUTHORISED = "not_authorised"
    NOT_A_GOVERNOR = "not_a_governor"
    UNKNOWN_PROPOSAL = "unknown_proposal"
    GOVERNORS_INVALID = "governors_invalid"
    TOO_FEW_APPROVALS = "too_few_approvals"
    JOB_MISMATCH = "job_mismatch"
    REQUESTER_UNREGISTERED = "requester_unregistered"
    ALREADY_OPEN = "already_open"
    JOB_TAKEN = "job_taken"

    # time
    JOB_EXPIRED = "job_expired"
    AGREEMENT_EXPIRED = "agreement_expired"
    NO_WINDOW = "no_window"
    WINDOW_OPEN = "window_open"
    TOO_EARLY = "too_early"
    TOO_LATE = "too_late"
    TERM_OVER = "term_over"
    BILL_OLD = "bill_old"

    # the terms of a new agreement
    LEDGER_TRUST_REFUSED = "ledger_trust_refused"
    ABOVE_CAP = "above_cap"
    TERMS_MISMATCH = "terms_mismatch"
    UNKNOWN_CONTRACT = "unknown_contract"
    CALL_MISMATCH = "call_mismatch"
    CALL_DEMANDS = "call_demands"
    EPOCH_WRONG = "epoch_wrong"
    STATE_CONFLICT = "state_conflict"
    NEVER_SETTLED = "never_settled"
    NOT_DISPUTABLE = "not_disputable"
    ALREADY_REFUTED = "already_refuted"
    JURY_TOO_SMALL = "jury_too_small"
    DISPUTE_MISMATCH = "dispute_mismatch"
    BOND_UNCOVERED = "bond_uncovered"
    ROSTER_UNKNOWN = "roster_unknown"  # a roster lists a job's candidate providers
    ROSTER_MISMATCH = "roster_mismatch"
    ROSTER_UNSORTED = "roster_unsorted"
    OFFER_NOT_STANDING = "offer_not_standing"
    OFFER_EXPIRED = "offer_expired"
    OFFER_CHANGED = "offer_changed"
    OFFER_USED = "offer_used"
    PANEL_TOO_SMALL = "panel_too_small"  # a panel is the providers that run a contract
    TOO_FEW_HOSTS = "too_few_hosts"
    SEAT_SHARE_USED = "seat_share_used"  # a seat is a provider's place in a hosted service
    OPERATOR_MISMATCH = "operator_mismatch"
    DEMANDS_UNMET = "demands_unmet"
    ENGINE_MISMATCH = "engine_mismatch"
    OFFER_TOO_SMALL = "offer_too_small"
    PRICE_BELOW_OFFER = "price_below_offer"
    COHORT_TOO_LARGE = "cohort_too_large"
    ROUNDS_OUT_OF_RANGE = "rounds_out_of_range"
    TERM_TOO_SHORT = "term_too_short"
    TERM_TOO_LONG = "term_too_long"
    PROTOCOL_TOO_OLD = "protocol_too_old"
    OFFER_WITHDRAWN = "offer_withdrawn"
    NOT_ADMITTED = "not_admitted"
    STAKE_TOO_LOW = "stake_too_low"
    STAKE_LENT = "stake_lent"
    STAKE_IN_USE = "stake_in_use"
    REPUTATION_TOO_LOW = "reputation_too_low"
    TOO_MANY_OFFERS = "too_many_offers"
    TOO_MANY_CHANNELS = "too_many_channels"
    TOO_MANY_SERVICES = "too_many_services"
    TOO_MANY_LOGS = "too_many_logs"
    LOG_FORKED = "log_forked"
    NO_SEAT = "no_seat"
    NOT_READY = "not_ready"

    # evidence: first each statement alone, then all together
    WRONG_AGREEMENT = "wrong_agreement"
    VOUCHER_FOREIGN = "voucher_foreign"
    ROUND_OUT_OF_RANGE = "round_out_of_range"
    WRONG_SIGNER = "wrong_signer"
    NOT_DRAWN = "not_drawn"
    FORMER_MEMBER = "former_member"
    CLOSE_MALFORMED = "close_malformed"
    AUDIT_SEED_WRONG = "audit_seed_wrong"
    CLOSE_CONFLICT = "close_conflict"
    ASSIGNMENT_MISMATCH = "assignment_mismatch"
    COMMIT_MISMATCH = "commit_mismatch"
    OPENING_UNLISTED = "opening_unlisted"
    OPENING_MISMATCH = "opening_mismatch"
    NOT_EQUIVOCATION = "not_equivocation"
    ALREADY_SLASHED = "already_slashed"
    NOTHING_TO_CHECK = "nothing_to_check"
    ALREADY_CHECKED = "already_checked"
    FILES_MISMATCH = "files_mismatch"
    BAD_SIGNATURE = "bad_signature"

    # the conclusions from the evidence
    ALREADY_COMMITTED = "already_committed"
    NOT_COMMITTED = "not_committed"
    NOT_STARTED = "not_started"
    USE_NOT_PAID = "use_not_paid"
    USE_REPORTED = "use_reported"
    USE_IMPOSSIBLE = "use_impossible"
    COMMIT_UNSIGNED = "commit_unsigned"
    ROUND_MISSING = "round_missing"
    RESULT_MISMATCH = "result_mismatch"
    OUTCOME_MISMATCH = "outcome_mismatch"
    UNDECIDED = "undecided"
    NOT_DELIVERED = "not_delivered"
    VOUCHER_TOO_HIGH = "voucher_too_high"
    VOUCHER_OLD = "voucher_old"

    # tickets
    TICKET_EXPIRED = "ticket_expired"
    TICKET_KEY_TAKEN = "ticket_key_taken"
    TICKET_KEY_UNKNOWN = "ticket_key_unknown"
    TICKET_FORGED = "ticket_forged"
    TICKET_SPENT = "ticket_spent"
    TICKET_FUND_EMPTY = "ticket_fund_empty"

    # notes
    NO_RESULT = "no_result"
    RESULT_NOTED = "result_noted"
    NOTE_ROOT_UNKNOWN = "note_root_unknown"
    NOTE_SPENT = "note_spent"
    NOTE_FORGED = "note_forged"

    # money, last
    BUDGET_TOO_LOW = "budget_too_low"
    BALANCE_TOO_LOW = "balance_too_low"
    TREASURY_EMPTY = "treasury_empty"

    # hourly quotas of free transactions
    QUOTA_USED = "quota_used"


PRECEDENCE: dict[Status, int] = {status: place for place, status in enumerate(Status)}

NOT_YET = frozenset(
    {
        Status.NOT_IN_FORCE,
        Status.SIGNER_UNREGISTERED,
        Status.NAME_TAKEN,
        Status.TREASURY_EMPTY,
        Status.IRREMOVABLE,
        Status.TOO_FEW_APPROVALS,
        Status.UNKNOWN_AGREEMENT,
        Status.UNKNOWN_CHANNEL,
        Status.UNKNOWN_SERVICE,
        Status.TERM_OVER,
        Status.BILL_OLD,
        Status.TOO_FEW_HOSTS,
        Status.SEAT_SHARE_USED,
        Status.ALREADY_SETTLED,
        Status.REQUESTER_UNREGISTERED,
        Status.ALREADY_OPEN,
        Status.NO_WINDOW,
        Status.WINDOW_OPEN,
        Status.TOO_EARLY,
        Status.TOO_LATE,
        Status.NEVER_SETTLED,
        Status.JURY_TOO_SMALL,
        Status.BOND_UNCOVERED,
        Status.ROSTER_UNKNOWN,
        Status.PANEL_TOO_SMALL,
        Status.OFFER_NOT_STANDING,
        Status.NO_SEAT,
        Status.NOT_READY,
        Status.OPENING_UNLISTED,
        Status.BAD_SIGNATURE,
        Status.TICKET_KEY_UNKNOWN,
        Status.TICKET_FUND_EMPTY,
        Status.QUOTA_USED,
    }
)
"""These refusals are not recorded. If the same bytes arrive again, they are evaluated again."""

DETAIL_CHARS_MAX = 128


class Refusal(Exception):
    """Raised by a ledger rule to reject a transaction. `apply` catches it and returns its status as the response."""

    def __init__(self, status: Status, detail: str = "") -> None:
        super().__init__(status, detail)
        self.status = status
        self.detail = detail[:DETAIL_CHARS_MAX]


def refuse_if(condition: bool, status: Status, detail: str = "") -> None:
    """Raise Refusal with `status` if `condition` is true. `detail` goes into the response, cut to 128 characters."""
    if condition:
        raise Refusal(status, detail)

"""The refusals of the ledger in words for people. Its statuses are names for programs, and reach nobody as they are."""

from __future__ import annotations

from quorate import errors
from quorate.ledger.status_codes import Status
from quorate.model.transaction import NOT_NOW
from quorate.model.units import DAY_MS, HOUR_MS

FIX = "; fix: "
SET_CLOCK = "set your clock; if it is right, quorate node status shows whether the ledger's is"
_ITS_CLOCK = "its clock "
_EMPTY = "send credits to the account that quorate network governors shows"
_WORDS: dict[str, tuple[str, str]] = {
    Status.WRONG_NETWORK: ("it was made for another network", "check QUORATE_HOME"),
    Status.SIGNER_UNREGISTERED: ("it knows no account of this key", "use a key of a member: quorate key list"),
    Status.REQUESTER_UNREGISTERED: ("it knows no account of this key", "quorate key fund NAME gives it one"),
    Status.REMOVED: ("the account is of a former member", "join with new keys"),
    Status.MALFORMED: ("it cannot read the transaction", ""),
    Status.NOT_AUTHORISED: ("this key may not do that", "use the key of the owner: --as NAME"),
    Status.NOT_A_GOVERNOR: ("this member is no governor", "quorate network governors lists them"),
    Status.UNKNOWN_PROPOSAL: ("no open proposal has this number; it may be done", "see quorate network governors"),
    Status.GOVERNORS_INVALID: ("these cannot govern", "name one invited machine of each operator"),
    Status.TOO_FEW_APPROVALS: ("too few governors approve", "quorate network governors shows the proposals"),
    Status.IRREMOVABLE: ("the network cannot do without this member", ""),
    Status.JOB_EXPIRED: ("by its clock the job has expired", SET_CLOCK),
    Status.AGREEMENT_EXPIRED: ("by its clock the agreement has expired", SET_CLOCK),
    Status.OFFER_EXPIRED: ("by its clock the offer has expired", SET_CLOCK),
    Status.TOO_LATE: ("by its clock the time for that is over", ""),
    Status.TERM_TOO_LONG: ("by its clock it would be valid for too long", SET_CLOCK),
    Status.STATE_CONFLICT: ("another call has changed the contract first", "call it again"),
    Status.EPOCH_WRONG: ("by its clock the call is of another epoch", "call it again"),
    Status.PANEL_TOO_SMALL: ("too few providers can run the call", "quorate network invite adds one"),
    Status.JURY_TOO_SMALL: ("too few other providers can repeat the job", "quorate network invite adds one"),
    Status.BOND_UNCOVERED: ("too little stake is free", "wait until a day after the jobs that it backs"),
    Status.BUDGET_TOO_LOW: ("the job may cost more than its budget", "a higher --budget"),
    Status.BALANCE_TOO_LOW: ("too few credits are free", "quorate account shows them"),
    Status.STAKE_TOO_LOW: ("the stake is too small", "quorate stake add N"),
    Status.TREASURY_EMPTY: ("the treasury has too little", _EMPTY),
    Status.QUOTA_USED: ("this account has done that too often in this hour", "try again in an hour"),
}
"""The other names are plain words already, once they have spaces."""


def refusal_words(status: str, detail: str = "") -> tuple[str, str]:
    """Why the ledger has refused, and the fix if one is known."""
    why, fix = _WORDS.get(status, (status.replace("_", " "), ""))
    return f"{why} ({detail})" if detail else why, fix


def refusal_line(status: str, detail: str = "") -> str:
    why, fix = refusal_words(status, detail)
    return f"{why}{FIX}{fix}" if fix else why


def refusal_error(status: str, detail: str, field: str) -> errors.QuorateError:
    """The error for a refusal about which its caller knows nothing more."""
    if status == NOT_NOW:
        return not_now(detail, field)
    why, fix = refusal_words(status, detail)
    return errors.PolicyRefused(f"the ledger refused: {why}", field=field, fix=fix)


def more_credits(name: str) -> str:
    return f"get more: on the founder's machine, quorate account send N --to {name} --of node (governors: network pay)"


# Why a ledger takes no work. Each text travels as the detail of an answer, which has at most 128 characters.


def clock_leapt(leap_ms: int) -> str:
    fix = "set it; if it is right, run quorate ledger confirm-clock on its machine"
    return f"{_ITS_CLOCK}has leapt {_span(leap_ms)} ahead{FIX}{fix}"


def clock_behind(behind_ms: int) -> str:
    fix = "set it; if it is right, the ledger was dated ahead: wait that long"
    return f"{_ITS_CLOCK}is {_span(behind_ms)} behind its last block{FIX}{fix}"


def is_about_clock(detail: str) -> bool:
    return detail.startswith(_ITS_CLOCK)


def not_now(detail: str, field: str = "ledger") -> errors.QuorateError:
    why, _, fix = detail.partition(FIX)
    if is_about_clock(detail):
        return errors.ClockSkew(f"the ledger takes no work: {why}", field="clock", fix=fix)
    fix = "free some space on the machine of the sequencer, then try again"
    return errors.DiskFull(f"the ledger takes no new work: {detail}", field=field, fix=fix)


def _span(ms: int) -> str:
    unit, unit_ms = ("days", DAY_MS) if ms > 36 * HOUR_MS else ("h", HOUR_MS) if ms > 2 * HOUR_MS else ("min", 60_000)
    return f"{round(ms / unit_ms)} {unit}"

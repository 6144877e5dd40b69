"""Translates the status codes with which the ledger refuses a transaction into messages for people."""

from __future__ import annotations

from quorate import errors
from quorate.ledger.status_codes import Status
from quorate.model.transaction import NOT_NOW
from quorate.model.units import format_roughly

FIX = "; fix: "
SET_CLOCK = "correct this machine's clock; if it is right, check the ledger's clock with quorate node status"
_CLOCK_PREFIX = "its clock "
_FUND_TREASURY = "send credits to the account that quorate network governors shows"
_MESSAGES: dict[str, tuple[str, str]] = {
    Status.WRONG_NETWORK: (
        "the transaction was created for another network",
        "check that QUORATE_HOME is the home directory for this network",
    ),
    Status.SIGNER_UNREGISTERED: (
        "this key has no account",
        "use the key of a member; quorate key list shows your keys",
    ),
    Status.REQUESTER_UNREGISTERED: ("this key has no account", "create an account with quorate key fund NAME"),
    Status.REMOVED: ("the account belongs to a member that was removed", "join the network again with new keys"),
    Status.MALFORMED: ("the transaction is malformed", ""),
    Status.NOT_AUTHORISED: ("this key is not authorised to do that", "use the owner's key: pass --as NAME"),
    Status.NOT_A_GOVERNOR: (
        "this member is not a governor",
        "use a governor's machine; quorate network governors lists them",
    ),
    Status.UNKNOWN_PROPOSAL: (
        "no open proposal has this number; it may already be decided",
        "list the open proposals with quorate network governors",
    ),
    Status.GOVERNORS_INVALID: ("these members cannot be the governors", "name one invited machine of each operator"),
    Status.TOO_FEW_APPROVALS: (
        "too few governors have approved",
        "get more approvals; quorate network governors shows the proposals",
    ),
    Status.IRREMOVABLE: ("this member cannot be removed, because the network depends on it", ""),
    Status.JOB_EXPIRED: ("the job has expired by the ledger's clock", SET_CLOCK),
    Status.AGREEMENT_EXPIRED: ("the agreement has expired by the ledger's clock", SET_CLOCK),
    Status.OFFER_EXPIRED: ("the offer has expired by the ledger's clock", SET_CLOCK),
    Status.TOO_LATE: ("the deadline has passed by the ledger's clock", ""),
    Status.TERM_TOO_LONG: ("the expiry is too far in the future by the ledger's clock", SET_CLOCK),
    Status.STATE_CONFLICT: ("another call has changed the contract first", "call the contract again"),
    Status.EPOCH_WRONG: ("the call belongs to another epoch by the ledger's clock", "call the contract again"),
    Status.PANEL_TOO_SMALL: ("too few providers can run the call", "add a provider with quorate network invite"),
    Status.JURY_TOO_SMALL: ("too few other providers can repeat the job", "add a provider with quorate network invite"),
    Status.BOND_UNCOVERED: (
        "too little stake is free to cover the bond",
        "wait until a day after the end of the jobs that the stake backs",
    ),
    Status.BUDGET_TOO_LOW: ("the job may cost more than its budget", "increase --budget"),
    Status.BALANCE_TOO_LOW: ("the account has too few free credits", "check the balance with quorate account"),
    Status.STAKE_TOO_LOW: ("the stake is too small", "add stake with quorate stake add N"),
    Status.TREASURY_EMPTY: ("the treasury has too few credits", _FUND_TREASURY),
    Status.QUOTA_USED: ("this account has reached its hourly limit for such transactions", "try again in an hour"),
}
"""The reason and the fix for each status code. Any other code is shown with spaces in place of its underscores."""


def describe_refusal(status: str, detail: str = "") -> tuple[str, str]:
    """Return a readable (reason, fix) for the `status` code with which the ledger refused a transaction.

    The fix is empty if none is known. `detail` is further text from the ledger, which is appended in parentheses.
    """
    why, fix = _MESSAGES.get(status, (status.replace("_", " "), ""))
    return f"{why} ({detail})" if detail else why, fix


def format_refusal(status: str, detail: str = "") -> str:
    """Return one line that says why the ledger refused a transaction, and the fix if one is known.

    `status` is the ledger's code, and `detail` is its optional further text.
    """
    why, fix = describe_refusal(status, detail)
    return f"{why}{FIX}{fix}" if fix else why


def build_refusal_error(status: str, detail: str, field: str) -> errors.QuorateError:
    """Return the error for a transaction that the ledger refused, for callers that have no more specific message.

    `status` is the ledger's code, and `detail` is its further text. `field` names the input that the error is about.
    """
    if status == NOT_NOW:
        return build_unavailable_error(detail, field)
    why, fix = describe_refusal(status, detail)
    return errors.PolicyRefused(f"the ledger refused the transaction: {why}", field=field, fix=fix)


def advise_getting_credits(name: str) -> str:
    """Return advice for an error message: the command that sends credits to the account called `name`."""
    return (
        f"get more credits: on the founder's machine, run quorate account send N --to {name} --of node (governors: "
        "network pay)"
    )


# Reasons why a ledger accepts no work. Each is sent as `Answer.detail`, which is limited to 128 characters.


def describe_clock_jump(leap_ms: int) -> str:
    """Return the reason and fix, as one line, for a ledger that accepts no work because its clock has jumped ahead by
    `leap_ms` milliseconds.
    """
    fix = "correct it; if it is right, run quorate ledger confirm-clock on its machine"
    return f"{_CLOCK_PREFIX}has jumped {format_roughly(leap_ms)} ahead{FIX}{fix}"


def describe_clock_lag(behind_ms: int) -> str:
    """Return the reason and fix, as one line, for a ledger that accepts no work because its clock is `behind_ms`
    milliseconds earlier than its last block.
    """
    fix = "correct it; if it is right, the block is dated ahead, so wait that long"
    return f"{_CLOCK_PREFIX}is {format_roughly(behind_ms)} behind its last block{FIX}{fix}"


def is_about_clock(detail: str) -> bool:
    """Return whether `detail`, the ledger's reason for accepting no work, says that its clock is wrong.

    Other releases send and match this prefix too.
    """
    return detail.startswith(_CLOCK_PREFIX)


def build_unavailable_error(detail: str, field: str = "ledger") -> errors.QuorateError:
    """Return the error for a ledger that accepts no work: ClockSkew if its reason `detail` is a wrong clock, and
    otherwise DiskFull.

    `field` names the input that a DiskFull error is about.
    """
    why, fix = errors.cause_and_fix(detail)
    if is_about_clock(detail):
        return errors.ClockSkew(f"the ledger is not accepting work: {why}", field="clock", fix=fix)
    fix = "free some disk space on the sequencer's machine, then try again"
    return errors.DiskFull(f"the ledger is not accepting new work: {detail}", field=field, fix=fix)

"""Hourly quotas for transactions that cost their signer nothing. The ledger keeps each transaction in its blocks for
days, and in memory for a day or longer, so nobody may add an unlimited number of free ones.

All counts are reset at each full hour of ledger time. The limits are far above ordinary use.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.ledger.state import State, replace
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.units import Digest, NodeId


class Quota(NamedTuple):
    """A limit of `most` uses per account and hour. `what` names the uses in the error message, as in "16 anchors an
    hour". `key` is stored in snapshots, so it must never change."""

    key: str
    most: int
    what: str


REFUSALS = Quota("refusals", 64, "refused transactions")
"""Further refusals are not recorded, but the account still gets a response."""
REGISTRATIONS = Quota("registrations", 256, "accounts that register themselves")
"""This quota is shared by the whole network."""
OFFERS = Quota("offers", 256, "offers and withdrawals")
MOVES = Quota("moves", 1_000, "transfers and deposits")
ANCHORS = Quota("anchors", 2_000, "anchors")
FREE_ANCHORS = Quota("free_anchors", 64, "anchors of an account without credits")
"""This suffices for one log. It is low because anyone can register an account without credits for free."""
UNRUN_JOBS = Quota("unrun_jobs", 10_000, "jobs that no provider has run")
"""A job counts when its escrow opens. The use is refunded if the settlement names a provider that worked."""
ACCUSATIONS = Quota("accusations", 16, "reports of false proofs of one provider")
OWN_PROOFS = Quota("own_proofs", 64, "checks of a provider's own proofs")
"""These two quotas are counted per provider, because only provider accounts need an admission and a stake."""
RESULT_PARTS = Quota("result_parts", 4_096, "parts of forced results")
WAIVED_KIB = Quota("waived_kib", 131_072, "KiB of forced results whose fee no escrow could pay")
"""A forced result is one that a provider posts to the ledger to get paid. The quota suffices for the largest one.
Beyond it, the provider pays the fee."""
FALSE_NOTES = Quota("false_notes", 16, "false proofs of notes")
"""This quota is counted for the member that signs the spending transaction."""
APPROVALS = Quota("approvals", 120, "proposals and approvals")
ENDPOINT_CHANGES = Quota("desks", 16, "changes of a governor's address or certificate")
"""Limits changes of where a governor admits new members. Like `APPROVALS` it is low: nodes keep the events for ever."""
TERMS = Quota("terms", 1_000, "new leaders of one service")
BILLS = Quota("bills", 120, "bills of one service")


def is_quota_exhausted(state: State, quota: Quota, owner: NodeId | Digest) -> bool:
    """Return whether `owner` has reached the quota in the current hour."""
    return count_remaining(state, quota, owner) <= 0


def count_remaining(state: State, quota: Quota, owner: NodeId | Digest) -> int:
    """Return how many uses of the quota `owner` has left in the current hour."""
    return quota.most - (state.used.get((owner, quota.key)) or 0)


def check_quota(state: State, quota: Quota, owner: NodeId | Digest, uses: int = 1) -> None:
    """Raise Refusal unless `owner` has `uses` of the quota left in the current hour."""
    again = f"{(state.swept_hour + 1) % 24:02}:00 UTC"
    refuse_if(
        count_remaining(state, quota, owner) < uses,
        Status.QUOTA_USED,
        f"{quota.most} {quota.what} an hour; try again after {again}",
    )


def consume_quota(state: State, quota: Quota, owner: NodeId | Digest, uses: int = 1) -> State:
    """Return the state with further `uses` counted against an hourly rate limit, or raise Refusal if it is reached.
    `owner` is an account, a service or the network.
    """
    check_quota(state, quota, owner, uses)
    return _adjust_count(state, quota, owner, step=uses)


def release_quota(state: State, quota: Quota, owner: NodeId | Digest) -> State:
    """Return the state with one use given back to `owner`, if any use is counted in the current hour."""
    return _adjust_count(state, quota, owner, step=-1)


def _adjust_count(state: State, quota: Quota, owner: NodeId | Digest, step: int) -> State:
    """Add `step` to how often `owner` has used an hourly rate limit, and remove the row when it reaches zero."""
    key = owner, quota.key
    count = (state.used.get(key) or 0) + step
    return replace(state, used=state.used.put(key, count) if count > 0 else state.used.without(key))

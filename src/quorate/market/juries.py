"""The rules of a jury that need no ledger state: its size, which fields its job copies from the disputed job, and who
gets the forfeited bonds. The ledger, the accuser (who opens the dispute) and a receipt's verifier all use them."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from quorate.errors import NotDisputable
from quorate.model.demands import OWN_SEQUENCER, Demands, Proof
from quorate.model.dispute import Dispute
from quorate.model.job import Job, JobCore, demand_on_members
from quorate.model.job_parts.resources import PLAIN
from quorate.model.network import Genesis
from quorate.model.settlement import Payment
from quorate.model.units import COHORT_MAX, MicroCredits, NodeId

NO_DEMANDS = Demands(False, (), (), 0, (), (), False, b"")
OWN_FIELDS = frozenset(
    {"requester", "node", "proof", "budget_micro", "buy", "timeouts", "expires_ms", "nonce", "disputes"}
    | {"resources", "regions", "demands"}
)
"""The fields in which a jury's job may differ from the disputed job. All others, including fields of later protocols,
must be copied: a changed job could give another result, and honest members would lose their bonds."""


def jury_proof(genesis: Genesis, replicas: int, agreed: int) -> Proof | None:
    """Return the size and threshold of the jury for a job with K `replicas`, or None if the network allows none so
    large.

    The jury has 2K+1 jurors, of which the network's usual fraction must agree. The threshold also exceeds `agreed`, the
    number of votes for the disputed result, so that a smaller group cannot overrule a larger one.
    """
    size, (part, whole) = 2 * replicas + 1, genesis.threshold
    if size > min(COHORT_MAX, genesis.caps.replicas):
        return None
    return Proof(method="quorum", replicas=size, threshold=max(-(-part * size // whole), agreed + 1), one_in=1)


def pledge_micro(genesis: Genesis, dispute: Dispute) -> int:
    """Return the accuser's deposit for drawing a jury, which is refunded only if the jury refutes the result.

    Without it, an accuser could dispute job after job until its accomplices are drawn. It equals the bonds that a false
    verdict would take, so one failed attempt costs as much as a successful one would gain. `surety_micro` is the bond
    that the job demands of each member beyond the network's.
    """
    return (genesis.bond_micro + dispute.surety_micro) * len(dispute.members)


def without_demands(core: JobCore) -> JobCore:
    """Return the job without its restrictions on providers, which an accuser could use to pick its accomplices as
    jurors.

    The storage limit stays: a program that exceeds it is aborted, so another limit could give another result.
    """
    resources = msgspec.structs.replace(PLAIN, storage_bytes=core.resources.storage_bytes)
    return msgspec.structs.replace(core, resources=resources, regions=(), demands=NO_DEMANDS, buy=None)


def find_copy_mismatch(copy: Job, first: Job) -> str:
    """Return the first field in which a jury's job `copy` differs illegally from the disputed job `first`, or "".

    The time limit may be raised: a juror that runs out of time casts no vote, so more time cannot change a result.
    `PLAIN` requests no special resources, and `OWN_SEQUENCER` accepts a ledger that the requester's side orders.
    """
    core = copy.core
    if first.private:
        if (core.requester, core.dispute_disclosure) != (first.core.requester, "jury"):
            return "dispute_disclosure"
        core = msgspec.structs.replace(core, dispute_disclosure=first.core.dispute_disclosure)
    if core.resources != without_demands(first.core).resources:
        return "resources"
    if field := demand_on_members(core.regions, PLAIN, core.demands):
        return field
    if core.buy is not None or not {OWN_SEQUENCER}.issuperset(core.demands.allow):
        return "buy" if core.buy else "allow"
    if msgspec.structs.replace(copy, core=first.core) != first:
        return "input"
    if core.limits.run_ms < first.core.limits.run_ms:
        return "run_ms"
    core = msgspec.structs.replace(core, limits=msgspec.structs.replace(core.limits, run_ms=first.core.limits.run_ms))
    copied = (name for name in core.__struct_fields__ if name not in OWN_FIELDS)
    return next((name for name in copied if getattr(core, name) != getattr(first.core, name)), "")


def with_first_requester_harmed(dispute: Dispute) -> Dispute:
    """Return the dispute with the original requester (`sender`) as the harmed party, who gets the rest of the bonds.

    This applies if a second jury, on appeal, finds a result other than that of the job's members or the first jury. The
    members that the first jury refuted were then wrong too, so the ledger does not compensate them.
    """
    return msgspec.structs.replace(dispute, harmed=(dispute.sender,))


def repayments(dispute: Dispute, accuser: NodeId, jury_micro: int, lost: Mapping[NodeId, int]) -> tuple[Payment, ...]:
    """Return the payments that distribute the bonds which the refuted members have `lost`.

    The accuser is first repaid the cost of the jury, because a true accusation must not lose money. The harmed parties
    share the rest equally, and the first of them gets the remainder of the division.
    """
    left, total = dict(lost), sum(lost.values())
    share, rest = divmod(max(0, total - jury_micro), len(dispute.harmed))
    shares = ((one, share + (0 if place else rest)) for place, one in enumerate(dispute.harmed))
    paid = []
    for account, claim in ((accuser, min(total, jury_micro)), *shares):
        owed = claim
        for member in dispute.members:
            if amount := min(owed, left[member]):
                owed, left[member] = owed - amount, left[member] - amount
                paid.append(Payment(member, account, MicroCredits(amount), "slash"))
    return tuple(paid)


def undisclosed(jurors: int) -> NotDisputable:
    who = f"{jurors} jurors that the ledger draws from all other operators, in any region and including shunned ones"
    message = f"the job is private; its script, files, data sets and result would be read by {who}"
    return NotDisputable(message, field="job", fix="to allow that, run quorate dispute JOB --disclose-to-jury")

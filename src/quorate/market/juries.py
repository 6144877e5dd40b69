"""The rules of a jury that need no ledger: its size, what its job copies, and where the bonds of the refuted go. The
ledger, the accuser and the reader of a receipt use the same ones."""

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
"""The fields in which the job of a jury may differ. The accuser must copy all others, also fields of later protocols:
with a changed job it could get another result, and honest members would lose their bonds."""


def jury_proof(genesis: Genesis, replicas: int, agreed: int) -> Proof | None:
    """The size and threshold of the jury for a job of K replicas: 2K+1 jurors, of which the network's share must agree.
    More must agree than had `agreed` on the disputed result, or a smaller group could overrule a larger one.
    None if the network allows no cohort so large."""
    size, (part, whole) = 2 * replicas + 1, genesis.threshold
    if size > min(COHORT_MAX, genesis.caps.replicas):
        return None
    return Proof(method="quorum", replicas=size, threshold=max(-(-part * size // whole), agreed + 1), one_in=1)


def pledge_micro(genesis: Genesis, dispute: Dispute) -> int:
    """What the accuser deposits for the draw of a jury, and gets back only if the jury refutes the result. Without it,
    an accuser could dispute job after job until its accomplices are drawn. It equals the bonds that a false verdict
    would take, so one lost draw costs as much."""
    return (genesis.bond_micro + dispute.surety_micro) * len(dispute.members)


def without_wishes(core: JobCore) -> JobCore:
    """The job without its demands on members, with which an accuser could narrow the jury to its accomplices. The
    storage limit stays: a guest that exceeds it traps, so another limit could give another result."""
    resources = msgspec.structs.replace(PLAIN, storage_bytes=core.resources.storage_bytes)
    return msgspec.structs.replace(core, resources=resources, regions=(), demands=NO_DEMANDS, buy=None)


def copy_fault(copy: Job, first: Job) -> str:
    """The first field in which the job of a jury is no true copy of `first`, or an empty text. The accuser may raise
    the time limit: a juror that runs out of time casts no vote, so more time cannot change a result."""
    core = copy.core
    if first.private:
        if (core.requester, core.dispute_disclosure) != (first.core.requester, "jury"):
            return "dispute_disclosure"
        core = msgspec.structs.replace(core, dispute_disclosure=first.core.dispute_disclosure)
    if core.resources != without_wishes(first.core).resources:
        return "resources"
    if wish := demand_on_members(core.regions, PLAIN, core.demands):
        return wish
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
    """The dispute for an appeal that finds a third result. The members that the first jury refuted were wrong too, so
    the ledger compensates the requester of the first job and not them."""
    return msgspec.structs.replace(dispute, harmed=(dispute.sender,))


def repayments(dispute: Dispute, accuser: NodeId, jury_micro: int, lost: Mapping[NodeId, int]) -> tuple[Payment, ...]:
    """How the ledger pays out the bonds that refuted members have `lost`. It first repays the accuser the cost of the
    jury, or a true accusation would lose money. The harmed share the rest, and the first gets the remainder."""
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
    said = f"the job is private; its script, files, data sets and result would be read by {who}"
    return NotDisputable(said, field="job", fix="to allow that, run quorate dispute JOB --disclose-to-jury")

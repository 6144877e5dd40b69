"""What a provider keeps of a lease: everything for two days after its end, and its settlement for a year.

A provider that has forgotten its claim must never run the job again, because a second commitment would cost its bond.
The remains prevent that. After their year, the agreement has long expired, and its assignment is refused.
"""

from __future__ import annotations

from quorate.execute.kinds import blobs_of
from quorate.jobs.member.lease import LeaseState
from quorate.model.units import Digest
from quorate.node.state_machines import Needs, RetentionRule
from quorate.verify.claims import needs_proof


def _needs(state: LeaseState) -> Needs:
    if state.refusal:
        return Needs()  # its brief may be anything
    brief = state.context
    made = (state.body.result_digest, state.body.log_digest) if state.body else ()
    proof = (Digest(state.body.evidence),) if state.body and needs_proof(state.body, state.terms) else ()
    later = filter(None, (state.commit, state.close, state.delivery_ack))
    statements = (state.assignment, brief.job, brief.agreement, *brief.escrow.checkpoints, *later)
    given = (digest for _, digest in blobs_of(state.job))
    return Needs((*given, *made, *proof), statements)


def _remains(state: LeaseState) -> bytes:
    return state.settlement.event if state.settlement else b""


LEASE_RETENTION = RetentionRule(days=2, needs=_needs, remains=_remains)

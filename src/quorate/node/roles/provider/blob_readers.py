"""Stores who may read which blob of a provider. A row's key is the reader's id followed by the blob's digest.

Writing a row triggers no database commit. Rows expire with the leases that name them, and so with the blobs.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.execute.kinds import blobs_of
from quorate.jobs.member.state import LeaseState
from quorate.ledger.penalties.jury import find_jury_obstacle
from quorate.model.units import Digest, NodeId
from quorate.node.retention.expiry_index import ExpiryIndex, Thing
from quorate.privacy.tiers import tier_of
from quorate.verify.claims import needs_proof

READER = "blob_reader"
ANYBODY = NodeId(b"")


def list_outputs(state: LeaseState) -> list[Digest]:
    """Return the digests of the result, the log and the proof that a lease has made."""
    body = state.body
    if body is None:
        return []
    outputs = [body.result_digest, body.log_digest]
    if needs_proof(body, state.terms):
        outputs.append(Digest(body.evidence))
    return outputs


def list_reader_rows(state: LeaseState) -> list[Thing]:
    """Return the rows that a lease grants: none before its run, which proves that the requester had the bytes."""
    if not state.runs:
        return []
    job = state.job
    given = [digest for _, digest in blobs_of(job, state.number)]
    keys = [state.node + digest for digest in (*given, *list_outputs(state))]
    if call := job.core.call:
        # A node may still ask for a state that a newer call has just replaced.
        keys += [ANYBODY + job.core.program.digest, ANYBODY + call.state]
    if _is_open_to_disputes(state):
        keys += [ANYBODY + digest for digest in given]
    return [(READER, key) for key in keys]


def _is_open_to_disputes(state: LeaseState) -> bool:
    """Return whether anybody may dispute the job, and so may read its files.

    An accuser needs them before the dispute is on the ledger, so a provider cannot distinguish it from other members.
    """
    core = state.job.core
    if state.body is None or state.terms.channel or tier_of(core).wraps_keys:
        return False
    return not find_jury_obstacle(core, state.context.job.body)


def add_rows(index: ExpiryIndex, rows: list[Thing]) -> None:
    """Write the rows that are missing, and keep all of them for as long as a new blob."""
    for row in rows:
        if index.rows.load(*row) is None:
            index.rows.put(*row, b"")
    index.use(rows, index.usual_days)


def add_reader(index: ExpiryIndex, reader: NodeId, digests: Iterable[Digest]) -> None:
    add_rows(index, [(READER, reader + digest) for digest in digests])


def is_reader(index: ExpiryIndex, peer: NodeId, digest: Digest) -> bool:
    return any(index.rows.load(READER, reader + digest) is not None for reader in (peer, ANYBODY))

"""Checks that an event is in the log of the ledger."""

from __future__ import annotations

from functools import lru_cache

from quorate.crypto.checkpoints import agreed_checkpoint, trust_of
from quorate.crypto.merkle import KnownNodes, top, verify_known
from quorate.ledger.journal import event_leaf
from quorate.mail.postbox import Postbox
from quorate.model.evidence import Proven
from quorate.model.network import Checkpoint, Genesis
from quorate.model.units import Digest

CHECKPOINTS_MAX = 64


def check_proven(proven: Proven, genesis: Genesis, postbox: Postbox) -> Checkpoint:
    """Returns the checkpoint that proves the event. Raises BadSignature unless the event is in the ledger's log and the
    ledger of the genesis signed the checkpoint. Events of one block share a checkpoint, so `postbox` remembers the
    valid ones."""
    checkpoint = postbox.checkpoints.get(proven.checkpoints)
    if checkpoint is None:
        checkpoint = agreed_checkpoint(proven.checkpoints, trust_of(genesis), postbox.network, postbox.verify)
        postbox.checkpoints[proven.checkpoints] = checkpoint
        if len(postbox.checkpoints) > CHECKPOINTS_MAX:
            postbox.checkpoints.popitem(last=False)
    _check_inclusion(proven, checkpoint)
    return checkpoint


def _check_inclusion(proven: Proven, checkpoint: Checkpoint) -> None:
    known = _known(checkpoint.root, checkpoint.size)
    verify_known(known, event_leaf(proven.event), proven.index, checkpoint.size, proven.path)


@lru_cache(maxsize=16)
def _known(root: Digest, size: int) -> KnownNodes:
    """The known part of the log under one checkpoint. Its events share most of their paths."""
    return {top(size): root}

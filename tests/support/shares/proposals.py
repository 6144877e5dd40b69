"""Writes a signed proposal without a network, and opens it as an owner's software does."""

from pathlib import Path
from random import Random

from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.model.proposal_files import ProposalFile, ProposalSheet
from quorate.model.serialization.codec import encode
from quorate.model.shares.mpc_owners import DataOwner, OwnersProposal
from quorate.model.signing.identity import Suite
from quorate.products.shares.client.owners.proposal_folder import ProposalFolder, put, signed_by
from quorate.products.shares.client.owners.proposal_summary import ProposedWork
from quorate.products.shares.client.studies.study_tracing import Proposed

NETWORK = bytes(32)
PROPOSER = Identity.generate(Suite.ED25519, Random(1).randbytes)


def open_proposal(folder: Path, proposed: Proposed, least: int = 0) -> ProposedWork:
    """Write and open a proposal. Its first owner is the proposer, whose client has checked nothing."""
    columns = tuple(one for own in proposed.columns.values() for one in own)
    sheet = ProposalSheet(bytes(32), columns, *proposed[3:])
    accounts = (PROPOSER.node_id, *(bytes([at]) * 32 for at in range(9)))
    owners = tuple(DataOwner(name, key, len(own) + 1) for (name, own), key in zip(proposed.columns.items(), accounts))  # noqa: B905
    terms = least or len(owners), ("k", "l", "m"), encode(proposed.plan), value_digest(sheet), 0
    proposal = OwnersProposal(NETWORK, PROPOSER.node_id, owners, *terms)
    put(folder, "proposal", encode(ProposalFile(proposal, sheet, *signed_by(PROPOSER, NETWORK, proposal))))
    return ProposedWork(ProposalFolder(folder, NETWORK))

"""The directory of a proposal. Owners share it, or send each other its files. Nobody has to trust it: each file is
signed or verifiable, and reveals nothing confidential except the names of the columns.

    proposal          the proposer's terms
    NAME.joined       an owner's consent, and its three sealed shares
    job               the job and the evidence of its draw
    NAME.keys         an owner's keys, encrypted for the three operators of that job
    NAME.withdrawn    an owner's statement that it will release no keys
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import TypeVar

from quorate.client.drafting.input_sources import content_of
from quorate.client.wall_clock import now_ms
from quorate.crypto.digests import blob_digest, value_digest
from quorate.crypto.signing import Identity, node_id, verify
from quorate.errors import BadCommitment, BadProposal, BadSignature, InvalidField, QuorateError, UnreadableFile
from quorate.files.disk_names import require_plain_names
from quorate.files.replacement import open_replacement
from quorate.model.job import PARTS
from quorate.model.proposal_files import JoinedFile, LastWord, LastWordFile, ProposalFile
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.shares.mpc_owners import OwnersProposal
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import Digest, NodeId
from quorate.privacy.tiers.shares.owners import OwnedInputs

V = TypeVar("V", bound=Value)
FolderName = str | os.PathLike[str]
PROPOSAL, JOB = "proposal", "job"
POLL_S = 0.2
"""The interval at which a waiting party polls the directory."""


def require_time(amount: float, field: str, least: float = 0) -> None:
    if not least <= amount <= 10**7:
        raise InvalidField(
            f"the waiting time {amount} is out of range",
            field=field,
            limit=f"{least:g} to 10,000,000",
            fix="pass a value within the limit, or omit the option",
        )


def signed_by(identity: Identity, network: bytes, value: OwnersProposal | LastWord) -> tuple[KeyBundle, bytes]:
    identity.require_first_keys("a paper of several owners")
    return identity.bundle, identity.sign("owners paper", network, value_digest(value))


def _require_signed(signer: NodeId, network: bytes, value: Value, file: ProposalFile | LastWordFile) -> None:
    if node_id(file.bundle) != signer:
        raise BadSignature(
            "a file of the proposal for a joint computation is signed by a different key than expected",
            field="signature",
        )
    verify(signer, file.bundle, "owners paper", network, value_digest(value), file.signature)


def put(folder: Path, name: str, data: bytes) -> None:
    """Write a file atomically, so that others never see half of it. The user's umask decides who can read it."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with open_replacement(folder / name) as file:
            file.write(data)
    except OSError as error:
        raise UnreadableFile(f"{folder}: {error.strerror}", field="proposal", fix="use a writable directory") from None


class ProposalFolder:
    """The directory of one proposal. The constructor verifies the proposal's signature, and raises BadProposal."""

    def __init__(self, folder: FolderName, network: Digest) -> None:
        self.folder = Path(folder)
        if not self.has(PROPOSAL):
            raise BadProposal(
                f"{folder} contains no proposal", field="proposal", fix="pass the directory that `propose` created"
            )
        try:
            file = self.read(PROPOSAL, ProposalFile)
            self.proposal, self.sheet = file.proposal, file.sheet
            if self.proposal.network != network:
                raise BadCommitment("the proposal is for another network than the one that you are connected to")
            _require_signed(self.proposal.proposer, network, self.proposal, file)
            if value_digest(self.sheet) != self.proposal.sheet:
                raise BadCommitment("the columns of the proposal differ from those that were signed")
            self.inputs = OwnedInputs(self.proposal)
        except QuorateError as error:
            raise BadProposal(error.message, field="proposal", fix="ask the proposer for a new proposal") from None
        self.id = self.inputs.id
        self.names = [owner.name for owner in self.proposal.owners]

    def position(self, account: NodeId) -> int | None:
        return next((at for at, owner in enumerate(self.proposal.owners) if owner.account == account), None)

    def require_open(self) -> None:
        if now_ms() > self.proposal.expires_ms:
            raise BadProposal(
                "the proposal has expired, so its joint computation can no longer run",
                field="proposal",
                fix="ask the proposer for a new proposal",
            )

    def has(self, name: str) -> bool:
        require_plain_names([name], "proposal")  # the proposer may have called an owner nul
        return os.path.isfile(self.folder / name)  # unlike Path.is_file, this never raises

    def read(self, name: str, kind: type[V]) -> V:
        return decode(content_of(self.folder / name, name, kind.size_max), kind)

    def write(self, name: str, value: Value) -> None:
        require_plain_names([name], "proposal")
        put(self.folder, name, encode(value))

    def joined(self, at: int) -> JoinedFile | None:
        """Return the verified contribution of the owner at position `at`, if any. Raises QuorateError."""
        if not self.has(name := f"{self.names[at]}.joined"):
            return None
        file = self.read(name, JoinedFile)
        self.inputs.require_consent(file.signed)
        consent = file.signed.consent
        named = [(part.digest, part.size_bytes) for part in consent.parts]
        if consent.owner != at or named != [(blob_digest(part), len(part)) for part in file.parts]:
            raise BadCommitment("the secret shares in this file differ from those that the owner signed", field=name)
        return file

    def last_word(self, at: int) -> LastWord | None:
        """Return the owner's signed withdrawal or keys, if any. Raises QuorateError for an invalid file."""
        for name in (f"{self.names[at]}.withdrawn", f"{self.names[at]}.keys"):
            if self.has(name):
                file = self.read(name, LastWordFile)
                _require_signed(self.proposal.owners[at].account, self.proposal.network, file.word, file)
                if file.word.proposal != self.id or len(file.word.wraps) not in (0, PARTS):
                    raise BadCommitment("this file belongs to another proposal for a joint computation", field=name)
                return file.word
        return None

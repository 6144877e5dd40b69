"""What `quorate verify` is asked: a file and the options."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from quorate import errors
from quorate.cli.global_options import OutputOptions
from quorate.cli.proofs.verify import NO_DEMANDS, ProofDemands
from quorate.cli.verify_enclave import EvidenceOptions
from quorate.client.proofs.file_detection import PROOF_FILE_BYTES_MAX, PROOF_SUFFIX, is_proof, proof_beside
from quorate.files.saved_text import read_bytes
from quorate.model.text_encodings import as_utf8


@dataclass(frozen=True)
class VerifyRequest:
    """A file, and all options of the command."""

    file: Path
    network_id: str
    log_key: str
    archive_key: str
    demands: ProofDemands
    evidence: EvidenceOptions
    output: OutputOptions

    @cached_property
    def data(self) -> bytes:
        """The file may be a pipe, so it is read once."""
        is_large = is_proof_file(self.file, self.demands)
        return read_some(self.file, PROOF_FILE_BYTES_MAX + 1) if is_large else read_receipt(self.file)

    def refuse_demands(self) -> None:
        fix = f"leave it out, or check the proof of the job: quorate verify {proof_beside(self.file)}"
        refuse_options(
            [name for name in self.demands.given() if name != "verifier"], "is for a proof, not for a receipt", fix
        )


def is_proof_file(path: Path, demands: ProofDemands) -> bool:
    """Who asks about a proof must never hear that some other kind of file is valid."""
    if path.suffix.lower() == PROOF_SUFFIX or (demands != NO_DEMANDS and path.suffix.lower() != ".json"):
        return True
    return path.is_file() and is_proof(read_some(path, 32))


def refuse_options(options: list[str], why: str, fix: str = "leave it out") -> None:
    if options:
        raise errors.ContradictoryOptions(why, field=options[0], fix=fix)


def read_some(path: Path, most: int) -> bytes:
    try:
        with path.open("rb") as file:
            return file.read(most)
    except OSError as fault:
        field, writer = ("proof", "proof make") if path.suffix.lower() == PROOF_SUFFIX else ("receipt", "receipt JOB")
        said = f"{path}: {fault.strerror}"
        raise errors.UnreadableFile(said, field=field, fix=f"quorate {writer} writes one") from None


def read_receipt(path: Path) -> bytes:
    from quorate.receipt.verify import JSON_BYTES_MAX

    try:
        return as_utf8(read_bytes(path, "receipt", JSON_BYTES_MAX, "name a receipt"))
    except errors.UnreadableFile as fault:
        fault.fix = "quorate receipt JOB writes one"
        raise

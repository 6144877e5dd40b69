"""The arguments of `quorate verify`, collected in one object that is passed to the checker of each kind of file."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from quorate import errors
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.proofs.verify import NO_DEMANDS, ProofDemands
from quorate.cli.verify_enclave import EvidenceOptions
from quorate.errors import quote_word
from quorate.files.proof_files import PROOF_FILE_BYTES_MAX, PROOF_SUFFIX, is_proof, proof_beside, read_some


@dataclass(frozen=True)
class VerifyRequest:
    file: Path
    network_id: str
    log_key: str  # for a case: the public key of the agent's log
    archive_key: str  # for a case: the public key that must have signed the archive
    demands: ProofDemands  # the options for a proof
    evidence: EvidenceOptions  # the options for an enclave report
    output: OutputOptions
    signers: tuple[str, ...] = ()
    id: str | None = None
    has: tuple[Path, ...] = ()  # files that must be among the bundle's results

    @property
    def bundle_options(self) -> list[str]:
        given = {"signer": self.signers, "id": self.id is not None, "has": self.has}
        return [name for name, value in given.items() if value]

    @cached_property
    def data(self) -> bytes:
        """Return the file's content. It is cached, because a pipe can be read only once."""
        from quorate.bundle.plain_receipts import read_receipt

        is_large = is_proof_file(self.file, self.demands)
        return read_some(self.file, PROOF_FILE_BYTES_MAX + 1) if is_large else read_receipt(self.file)

    def refuse_demands(self) -> None:
        fix = f"omit the option, or check the job's proof with quorate verify {quote_word(proof_beside(self.file))}"
        refuse_options(
            [name for name in self.demands.given() if name != "verifier"],
            "this option applies only to a proof, not to a receipt",
            fix,
        )


def is_proof_file(path: Path, demands: ProofDemands) -> bool:
    """Return whether to check the file as a proof. Proof options force this unless it is .json, so that a user who
    expects a proof never gets "valid" for another kind of file."""
    if path.suffix.lower() == PROOF_SUFFIX or (demands != NO_DEMANDS and path.suffix.lower() != ".json"):
        return True
    return path.is_file() and is_proof(read_some(path, 32))


def refuse_options(options: list[str], why: str, fix: str = "") -> None:
    """Raise ContradictoryOptions for the first of `options`, if any, with the message `why`."""
    if options:
        raise errors.ContradictoryOptions(why, field=options[0], fix=fix or f"omit --{options[0].replace('_', '-')}")

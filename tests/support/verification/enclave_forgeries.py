"""Receipts of jobs in simulated enclaves, each with one lie about its evidence. Anybody can sign such evidence, so each
lie is signed well, and breaks only one rule."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from msgspec.structs import replace
from tests.support.verification.receipt_forge import Forge

from quorate.attestation.simulated_chip import CERTIFICATE_MS, SimulatedChip
from quorate.crypto.digests import value_digest
from quorate.model.agreement import Agreement
from quorate.model.claim import Commit, RoundClose
from quorate.model.enclave import MemberEvidence
from quorate.model.outcome import Receipt
from quorate.privacy.enclave_evidence import binding_of
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.verify.claims import commit_digest

OTHER = b"\7" * 32


def resigned(receipt: Receipt, found: MemberEvidence, **other: Any) -> MemberEvidence:
    """With a new report, which may have another `program`, `code`, `debug`, `now_ms` or `root_seed`."""
    core = ParsedReceipt(receipt).job.core
    about, program = found.claim or found.nonce, other.pop("program", core.program.digest)
    data = binding_of(found.agreement, found.member, about, found.key, program).report_data()
    code, debug = other.pop("code", core.demands.enclave_code), other.pop("debug", False)
    chip = SimulatedChip(b"seed", **{"now_ms": core.started_ms, **other})
    return replace(found, attestation=chip.attest(code, data, debug=debug))


def _recommitted(forge: Forge, receipt: Receipt, final: MemberEvidence, named: bytes) -> Receipt:
    """The one member has committed to a claim that names `named` as its evidence."""
    (record,) = receipt.rounds
    (opening,) = record.openings
    opening = replace(opening, body=replace(opening.body, evidence=named))
    commit = commit_digest(opening.network, opening.assignment, opening.member, opening.body, opening.nonce)
    return forge.put_round(
        replace(receipt, evidence=(receipt.evidence[0], final)),
        1,
        openings=(opening,),
        commits=(forge.said(record.commits[0], Commit, commit=commit),),
        close=forge.said(record.close, RoundClose, commits=(commit,)),
    )


def forgeries(forge: Forge, receipt: Receipt) -> Iterator[tuple[str, Receipt, str]]:
    """For a receipt of one member: the name of each forgery, the receipt, and the step that must fail."""
    first, final = receipt.evidence
    report, late_ms = first.attestation.report, ParsedReceipt(receipt).job.core.started_ms - CERTIFICATE_MS - 10_000
    for name, wrong in {
        "has_a_changed_bit": replace(first.attestation, report=report[:20] + b"\1" + report[21:]),
        "claims_to_be_of_amd": replace(first.attestation, family="amd-snp", report=report[8:]),
        "claims_to_be_of_intel": replace(first.attestation, family="intel-tdx"),
        "lacks_its_root": replace(first.attestation, certificates=first.attestation.certificates[:2]),
        "has_false_revocations": replace(first.attestation, collateral=b"none"),
    }.items():
        yield f"evidence_{name}", replace(receipt, evidence=(replace(first, attestation=wrong), final)), "ballots"
    for name, found in {
        "answers_another_nonce": replace(first, nonce=OTHER),
        "answers_no_nonce": resigned(receipt, replace(first, nonce=b"")),
        "answers_a_nonce_and_a_claim": resigned(receipt, replace(first, claim=final.claim)),
        "is_of_another_agreement": resigned(receipt, replace(first, agreement=OTHER)),
        "is_of_another_member": resigned(receipt, replace(first, member=OTHER)),
        "has_another_key_than_at_the_end": resigned(receipt, replace(first, key=OTHER)),
        "binds_another_key": replace(resigned(receipt, replace(first, key=OTHER)), key=first.key),
        "binds_another_program": resigned(receipt, first, program=OTHER),
        "has_other_code": resigned(receipt, first, code=bytes(48)),
        "is_in_debug_mode": resigned(receipt, first, debug=True),
        "has_expired": resigned(receipt, first, now_ms=late_ms),
        "has_a_foreign_root": resigned(receipt, first, root_seed=OTHER),
    }.items():
        yield f"evidence_{name}", replace(receipt, evidence=(found, final)), "ballots"
    for name, evidence in {"is_left_out": (), "lacks_the_end": (first,), "is_exchanged": (final, first)}.items():
        yield f"evidence_{name}", replace(receipt, evidence=evidence), "ballots"
    yield from _of_the_end(forge, receipt)
    not_attested = forge.said(receipt.agreement, Agreement, attested=False)
    yield "the_agreement_is_not_attested", forge.put(receipt, agreement=not_attested), "roster"
    trust = tuple(line for line in receipt.trust if not line.startswith("The root"))
    yield "the_root_is_not_named", replace(receipt, trust=trust), "trust"
    yield "the_simulated_enclave_is_hidden", replace(receipt, simulated=()), "simulated"


def _of_the_end(forge: Forge, receipt: Receipt) -> Iterator[tuple[str, Receipt, str]]:
    first, final = receipt.evidence
    other_claim = resigned(receipt, replace(final, claim=replace(final.claim, result_digest=OTHER)))
    for name, found in {
        "has_other_code": resigned(receipt, final, code=bytes(48)),
        "is_that_of_the_nonce": replace(final, attestation=first.attestation),
        "vouches_for_another_claim": other_claim,
        "vouches_for_no_claim": first,
    }.items():
        yield f"final_evidence_{name}", _recommitted(forge, receipt, found, value_digest(found)), "ballots"
    yield "the_claim_names_other_evidence", _recommitted(forge, receipt, final, OTHER), "ballots"
    yield "the_claim_names_no_evidence", _recommitted(forge, receipt, final, b""), "ballots"

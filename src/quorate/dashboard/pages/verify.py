"""The page that checks a receipt step by step, from a file or a job, or checks an enclave's attestation report."""

from __future__ import annotations

import asyncio

from quorate.api.endpoints import digest_named
from quorate.client.checks.enclave_reports import FILE_BYTES_MAX, EvidenceQuestion
from quorate.dashboard.page import Headline, Page, PageRequest, sentence
from quorate.dashboard.results import checked
from quorate.errors import InvalidField
from quorate.files.proof_files import PROOF_FILE_BYTES_MAX, is_proof
from quorate.receipt.json_files import is_chain_receipt
from quorate.receipt.verify import JSON_BYTES_MAX, STEPS, ReceiptCheck, SuppliedProof, check_json

NOTHING_YET = Headline(
    "plain", "No receipt has been checked yet", "Choose a file. This device checks it without contacting any node."
)


async def show(request: PageRequest) -> Page:
    client, job = request.client, request.text("job")
    return _page(request, await checked(client, (await client.status(job)).job) if job else None)


async def check_file(request: PageRequest) -> Page:
    if not (files := request.files("receipt")):
        raise InvalidField(
            "no receipt file is selected", field="receipt", fix="choose a file that quorate receipt JOB wrote"
        )
    named = request.text("network").lower()
    network = digest_named(named, "network") if named else request.client.parties.network
    if is_proof(data := await files[0].read(JSON_BYTES_MAX + 1)):
        raise InvalidField(
            "this file is a proof, not a receipt", field="receipt", fix="run quorate verify FILE --program PROGRAM"
        )
    if is_chain_receipt(data):
        raise InvalidField(
            "this page cannot check the receipt of a chain", field="receipt", fix="run quorate verify FILE"
        )
    proofs = [await file.read(PROOF_FILE_BYTES_MAX + 1) for file in request.files("proof")[:1]]
    return _page(request, await asyncio.to_thread(check_json, data, network=network, proof=SuppliedProof(*proofs)))


async def check_report(request: PageRequest) -> Page:
    report, certificates, collateral, anchors = [
        [await file.read(FILE_BYTES_MAX + 1) for file in request.files(name)]
        for name in ("report", "certificates", "collateral", "anchor")
    ]
    if len(report) != 1 or len(collateral) > 1:
        raise InvalidField(
            "the form needs exactly one report, and at most one collateral file, to check an enclave's attestation",
            field="report",
        )
    lists = (request.text(name).split() for name in ("measurement", "firmware", "allow"))
    question = EvidenceQuestion(
        certificates, b"".join(collateral), anchors, request.text("at"), request.text("nonce"), *lists
    )
    check = await asyncio.to_thread(question.check, report[0])
    reason = check.line.partition(": ")[2]
    headline = {
        "valid": Headline("warn" if check.measured and check.measured.debug else "good", "Valid", sentence(reason)),
        "valid_simulated": Headline("warn", "Valid, but SIMULATED", sentence(reason)),
        "invalid": Headline("bad", f"Rejected: {check.error}", sentence(reason)),
    }[check.outcome]
    return Page("verify", headline, {**_page(request, None).facts, "evidence": check}, again_s=0)


def _page(request: PageRequest, report: ReceiptCheck | None) -> Page:
    steps = [name for name, _ in STEPS] + [step.name for step in (report.steps[len(STEPS) :] if report else ())]
    facts = {"report": report, "steps": steps, "network": request.client.parties.network.hex()}
    return Page("verify", _headline(report) if report else NOTHING_YET, {**facts, "evidence": None}, again_s=0)


def _headline(report: ReceiptCheck) -> Headline:
    more = sentence(report.line.removeprefix("valid: "))
    return {
        "valid": Headline("good", "Valid", more),
        "valid_simulated": Headline("warn", "Valid, with simulated parts", more),
        "unauthenticated": Headline("warn", "Consistent, but not confirmed", more),
        "invalid": Headline("bad", f"Step {report.step} failed", more),
    }[report.outcome]

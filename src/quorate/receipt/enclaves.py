"""Verifies the enclave attestations in a receipt (part of step 9), and describes what its reader must trust for
them."""

from __future__ import annotations

from quorate.errors import EvidenceRefused
from quorate.model.sentences.sentence_wording import Wording
from quorate.privacy.enclave_evidence import vouched_body
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed, require


def check_evidence(parsed: ParsedReceipt) -> str:
    """Verify the attestation reports of the enclaves that ran a receipt's job (part of step 9).

    There must be one report for each provider that received an encrypted input key, followed by one for each revealed
    result. Returns a phrase with their number for the step's summary, which is empty without enclaves. Raises
    StepFailed.
    """
    evidence = parsed.receipt.evidence
    if not parsed.agreement.attested:
        require(not evidence, "the receipt has enclave evidence, but the job uses no enclave")
        return ""
    wrapped = [item.member for assignments in parsed.assignments for item in assignments if item.wrap]
    openings = [opening for record in parsed.receipt.rounds for opening in record.openings]
    members = [*wrapped, *(opening.member for opening in openings)]
    require(
        [report.member for report in evidence] == members,
        "the enclave evidence does not match the members that received keys and revealed claims",
    )
    first = evidence[: len(wrapped)]
    final = evidence[len(wrapped) :]
    keys = {report.member: report.key for report in first if report.nonce}
    require(len(keys) == len(first), "an input key was sent to an enclave whose evidence has no nonce")
    # The claim must come from the same enclave that received the input key, and be the one that it attested.
    for report, opening in zip(final, openings, strict=True):
        require(
            report.key == keys.get(report.member), "a member's final evidence comes from another enclave than its first"
        )
        require(vouched_body(report) == opening.body, "a member's final evidence vouches for another claim")
    try:
        return f", {len(parsed.measured)} reports of enclaves"
    except EvidenceRefused as error:
        raise StepFailed(f"the enclave evidence is rejected: {error.message}") from None


def describe_enclave_roots(parsed: ParsedReceipt, wording: Wording) -> tuple[str, ...]:
    """Return sentences that tell a receipt's reader which attestation authorities and enclave code they must trust.

    There is one for each pair of a root key and a code measurement. `wording` is the table of sentence templates to
    use.
    """
    named = {(report.root_key[:16], report.measurement.hex()[:16]): report.root for report in parsed.measured}
    roots = sorted((wording.get(f"root.{key}", name), key, code) for (key, code), name in named.items())
    return tuple(wording.say("root", name=name, key=key, code=code) for name, key, code in roots)


def list_advisories(parsed: ParsedReceipt) -> tuple[str, ...]:
    """Return this release's security advisories for the receipt's enclaves.

    Advisories change over time, so the receipt does not store them.
    """
    return tuple(dict.fromkeys(line for report in parsed.measured for line in report.advisories))

"""Verifies an Intel TDX or SGX *quote* (a signed report). Intel's *collateral* (its signed lists of revocations and
firmware levels) is required, since only it shows if a chip is revoked. A *domain* is a TDX enclave."""

from __future__ import annotations

from hashlib import sha384

from quorate.attestation.certificate_chains import Roots, chain_of, fingerprint
from quorate.attestation.intel.collateral import IntelChip, TcbLevel, levels_of
from quorate.attestation.intel.quotes import SgxReport, TdxReport, quote_of
from quorate.attestation.policy import WEAK_STATUSES, EvidencePolicy, Measured
from quorate.errors import MalformedEvidence, MissingCollateral, OldFirmware, RevokedEvidence, UnsafeEnclave
from quorate.model.attestation import Attestation

ROOTS: Roots = {"a0af031289f5d5d4132f9186068a7fc13628633ba235777472e29b6b6c67a49e": "Intel SGX Root CA"}
UP_TO_DATE = "UpToDate"
TDX_DEBUG_BITS, TDX_NO_HOST_FAULTS_BIT, TDX_MIGRATION_BIT, SGX_DEBUG_BIT = 0xFF, 1 << 28, 1 << 29, 2
TDX_SERVICE_BIT = 1 << 17
TDX_RESERVED_BITS = sum(1 << bit for bit in (*range(8, 16), *range(23, 27), *range(32, 62)))
"""These bits are refused, because a later TDX module may give them a meaning that weakens the domain."""
_REGISTERS = ("mrtd", "rtmr0", "rtmr1", "rtmr2", "rtmr3")


def verify(evidence: Attestation, policy: EvidencePolicy, now_ms: int, roots: Roots = ROOTS) -> Measured:
    if evidence.certificates:
        raise MalformedEvidence("a quote of Intel carries its own certificates", fix="omit --certificates")
    quote = quote_of(evidence.report, evidence.family)
    chain = chain_of(quote.certificates, roots, 3)
    quote.check_signatures(chain.leaf.key)
    chain.check_dates(now_ms)
    chip, quoting = IntelChip.of(chain.leaf), SgxReport.of(quote.quoting)
    firmware = {"pce": chip.pce_version, "quoting-enclave": quoting.version}
    if evidence.family == "intel-tdx":
        domain = TdxReport.of(quote.body)
        debug, report_data = bool(domain.attributes & TDX_DEBUG_BITS), domain.report_data
        measurement = sha384(b"".join(domain.registers)).digest()  # MRTD alone covers only the virtual firmware
        facts = {name: register.hex() for name, register in zip(_REGISTERS, domain.registers, strict=True)}
        firmware["module"] = domain.versions[0]
    else:
        domain, enclave = None, SgxReport.of(quote.body)
        debug, report_data = bool(enclave.attributes[0] & SGX_DEBUG_BIT), enclave.report_data
        measurement, facts = enclave.measurement, {"mrsigner": enclave.signer.hex()}
    policy.check_debug(debug)
    if domain:
        _check_settings(domain)
    if not evidence.collateral:
        fix = f"pass Intel's collateral for the FMSPC {chip.model.hex()} (--collateral)"
        raise MissingCollateral(
            "the signatures are valid, but without collateral it is unknown whether this chip is still trusted", fix=fix
        )
    levels = levels_of(evidence.collateral, chain, quoting, domain, now_ms, roots)
    advisories = tuple(dict.fromkeys(name for level in levels for name in level.advisories))
    found = Measured(
        family=evidence.family,
        root=chain.root_name,
        root_key=fingerprint(chain.root.key),
        measurement=measurement,
        report_data=report_data,
        debug=debug,
        firmware=firmware,
        facts={"status": _check_status(levels, advisories, policy), "fmspc": chip.model.hex(), **facts},
        checked=("signature", "chain", "dates", "revocations", "Intel's levels of firmware"),
        advisories=advisories,
    )
    return policy.accept(found)


def _check_settings(domain: TdxReport) -> None:
    if domain.attributes & (TDX_MIGRATION_BIT | TDX_SERVICE_BIT) or any(domain.helper):
        raise UnsafeEnclave(
            "the Intel TDX enclave is unsafe, because a service domain may copy the enclave's memory",
            fix="start the enclave without one",
        )
    if not domain.attributes & TDX_NO_HOST_FAULTS_BIT:
        raise UnsafeEnclave("the host may inject faults into the enclave", fix="start it with SEPT_VE_DISABLE")
    if unknown := domain.attributes & TDX_RESERVED_BITS:
        fix = "start it without them, or update Quorate"
        raise UnsafeEnclave(f"the enclave has attributes of unknown meaning: {unknown:#x}", fix=fix)


def _check_status(levels: list[TcbLevel], advisories: tuple[str, ...], policy: EvidencePolicy) -> str:
    weak = list(dict.fromkeys(level.tcb_status for level in levels if level.tcb_status != UP_TO_DATE))
    if unknown := [status for status in weak if status not in WEAK_STATUSES]:
        raise RevokedEvidence(f"Intel calls this firmware {unknown[0]}", fix="update the firmware")
    if refused := [status for status in weak if status not in policy.allow]:
        named = f" ({', '.join(advisories[:4])}{', ...' if len(advisories) > 4 else ''})" if advisories else ""
        raise OldFirmware(
            f"the signatures are genuine, but Intel calls this firmware {refused[0]}{named}",
            limit=UP_TO_DATE,
            fix=f"update the machine, or pass --allow {refused[0]}",
        )
    return ", ".join(weak) or UP_TO_DATE

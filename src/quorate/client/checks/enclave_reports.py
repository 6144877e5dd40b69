"""Verifies an enclave's attestation report from files, without contacting a node."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from os import PathLike

import msgspec

from quorate.attestation import families
from quorate.attestation.cca import anchor_of
from quorate.attestation.certificate_chains import moment, unwrapped
from quorate.attestation.known_attacks import AS_OF, breaks_of
from quorate.attestation.policy import DEBUG, SIMULATED, WEAK_STATUSES, EvidencePolicy, Measured
from quorate.errors import EvidenceRefused, InvalidField, MalformedEvidence
from quorate.files.saved_text import read_bytes
from quorate.home.config import home_folder
from quorate.home.enclave_rules import with_rules_of
from quorate.model.attestation import (
    CERTIFICATE_BYTES_MAX,
    CERTIFICATES_MAX,
    COLLATERAL_BYTES_MAX,
    REPORT_BYTES_MAX,
    Attestation,
    HardwareFamily,
)
from quorate.model.text_encodings import as_utf8

EvidenceFile = bytes | str | PathLike[str]
"""The content of a file, or its path."""
FILE_BYTES_MAX = COLLATERAL_BYTES_MAX
WEAKNESSES = (SIMULATED, DEBUG, *WEAK_STATUSES)
_HEX = re.compile(rb"(?:[0-9a-fA-F]{2})+")


def verify_evidence(
    report: EvidenceFile,
    certificates: Sequence[EvidenceFile] = (),
    *,
    collateral: EvidenceFile = b"",
    policy: EvidencePolicy | None = None,
    at: datetime | str = "",
) -> Measured:
    """Verify the attestation report of an enclave, and return what it states about the enclave.

    The rules in `enclaves.toml` under `QUORATE_HOME` apply in addition to `policy`.

    Args:
        report: The bytes or the path of the report.
        certificates: The bytes or the paths of the certificates that link the report to the chip's vendor.
        collateral: The bytes or the path of the vendor's revocation and firmware data. Default: none.
        policy: What to require of the enclave. Default: genuine hardware that is not in debug mode, running any code.
        at: The time at which the report must be valid. Default: now.

    Raises:
        EvidenceRefused: The report is not accepted. The subclass specifies why.
    """
    evidence = _evidence(report, certificates, collateral)
    return families.verify(evidence, with_rules_of(home_folder(), policy or EvidencePolicy()), _time_ms(at))


def family_in(data: bytes) -> HardwareFamily | None:
    """Return the hardware family of the report in `data`, or None if `data` is not a report."""
    return None if len(data) > FILE_BYTES_MAX or data.startswith(b"{") else families.family_of(_decode_hex(data))


class EvidenceCheck(msgspec.Struct, frozen=True):
    """The outcome of a check, for display. `outcome` has the same values as for a receipt; `error` is a class name."""

    outcome: str
    line: str
    error: str = ""
    at: str = ""
    measured: Measured | None = None

    def facts(self) -> dict[str, str]:
        if (found := self.measured) is None:
            return {}
        firmware = ", ".join(f"{part} {version}" for part, version in found.firmware.items())
        facts = {
            "root": found.root,
            "status": found.facts.get("status", ""),
            "measurement": found.measurement.hex(),
            "report data": found.report_data.hex(),
            "firmware": firmware,
            "checked": "; ".join(found.checked),
            "not checked": "; ".join(found.unchecked),
            "advisories": "" if found.simulated else f"{', '.join(found.advisories) or 'none listed'} (as of {AS_OF})",
        }
        return {name: text for name, text in facts.items() if text}

    def breaks(self) -> list[str]:
        """Describe the known attacks on this family of hardware."""
        known = breaks_of(self.measured.family) if self.measured else ()
        return [f"{one.name}: {one.what} ({one.source})" for one in known]


@dataclass(frozen=True)
class EvidenceQuestion:
    """The options for checking a report. `nonce` and `measurements` are hex; `firmware` items are PART=VERSION."""

    certificates: Sequence[EvidenceFile] = ()
    collateral: EvidenceFile = b""
    anchors: Sequence[EvidenceFile] = ()
    at: str = ""
    nonce: str = ""
    measurements: Sequence[str] = ()
    firmware: Sequence[str] = ()
    allow: Sequence[str] = ()

    def check(self, report: bytes) -> EvidenceCheck:
        """Verify `report`. A rejected report gives the outcome "invalid"; a bad option or a missing file raises."""
        at = moment(_time_ms(self.at))
        try:
            policy = self._policy(_family(report))
            found = verify_evidence(report, self.certificates, collateral=self.collateral, policy=policy, at=at)
        except EvidenceRefused as refusal:
            name = type(refusal).__name__
            return EvidenceCheck("invalid", f"refused ({name}): {refusal}", name, at)
        if found.simulated:
            line = "valid, but SIMULATED enclave: its operator can read everything"
            return EvidenceCheck("valid_simulated", line, "", at, found)
        line = f"valid: {families.FAMILIES[found.family].title}" + (f", at {at}" if self.at else "")
        if found.debug:
            line += ", in DEBUG mode: its host can read it"
        return EvidenceCheck("valid", line, "", at, found)

    def _policy(self, family: HardwareFamily) -> EvidencePolicy:
        if unknown := [name for name in self.allow if name not in WEAKNESSES]:
            raise InvalidField(
                f"{unknown[0][:40]!r} is not a known weakness that can be accepted in an enclave's attestation report",
                field="allow",
                limit=", ".join(WEAKNESSES),
            )
        if self.anchors and family != "arm-cca":
            raise InvalidField(
                f"the root certificate of {family} is built in, and cannot be replaced",
                field="anchor",
                fix="omit --anchor",
            )
        policy = EvidencePolicy(
            allow=frozenset(self.allow),
            measurements=frozenset(_from_hex(text, "measurement") for text in self.measurements),
            firmware_min={family: dict(map(_parse_firmware, self.firmware))},
            anchors=tuple(anchor_of(_read_file(anchor, "anchor")) for anchor in self.anchors),
        )
        return replace(policy, nonce=_from_hex(self.nonce, "nonce")) if self.nonce else policy


def _evidence(report: EvidenceFile, certificates: Sequence[EvidenceFile], collateral: EvidenceFile) -> Attestation:
    data = _read_file(report, "report")
    found = dict.fromkeys(one for file in certificates for one in unwrapped(_read_file(file, "certificates")))
    if len(_decode_hex(data)) > REPORT_BYTES_MAX:
        raise MalformedEvidence(
            "the report is too large to be an enclave's attestation report", limit=f"{REPORT_BYTES_MAX} bytes"
        )
    if len(found) > CERTIFICATES_MAX or any(len(one) > CERTIFICATE_BYTES_MAX for one in found):
        limit = f"{CERTIFICATES_MAX} of {CERTIFICATE_BYTES_MAX} bytes"
        raise MalformedEvidence(
            "the certificates are too many or too large for an enclave's attestation report",
            limit=limit,
            fix="pass only the certificate chain of this report",
        )
    extra = _read_file(collateral, "collateral")
    return Attestation(
        _family(data), _decode_hex(data), tuple(found), extra if extra.lstrip()[:1] == b"{" else unwrapped(extra)[0]
    )


def _family(report: bytes) -> HardwareFamily:
    if family := family_in(report):
        return family
    known = ", ".join(one.title for one in families.FAMILIES.values())
    raise MalformedEvidence(
        "the file is not an enclave's attestation report",
        limit=known,
        fix="pass the report exactly as it was generated",
    )


def _decode_hex(data: bytes) -> bytes:
    """Decode a report that is written in hex, as some tools do. Return any other data unchanged."""
    digits = b"".join(as_utf8(data).split())
    return bytes.fromhex(digits.decode()) if _HEX.fullmatch(digits) else data


def _read_file(file: EvidenceFile, field: str) -> bytes:
    """Read a file without converting line endings, because it may be binary or signed."""
    return as_utf8(read_bytes(file, field, FILE_BYTES_MAX))


def _from_hex(text: str, field: str) -> bytes:
    if not (text.isascii() and _HEX.fullmatch(text.encode())):
        raise InvalidField(
            f"{text[:40]!r} is not hexadecimal", field=field, fix="write two hexadecimal digits for each byte"
        )
    return bytes.fromhex(text)


def _parse_firmware(text: str) -> tuple[str, int]:
    if not (found := re.fullmatch(r"([a-z-]+)=([0-9]{1,5})", text)):
        raise InvalidField(
            f"{text[:40]!r} does not have the form PART=VERSION", field="firmware", fix="write it like microcode=219"
        )
    return found[1], int(found[2])


def _time_ms(at: datetime | str) -> int:
    """Convert a time to milliseconds since 1970. Empty means now, and a time without a zone is in UTC."""
    if not at:
        return time.time_ns() // 1_000_000
    try:
        when = datetime.fromisoformat(at) if isinstance(at, str) else at
        if 1970 < when.year < 9999:
            return int(when.replace(tzinfo=when.tzinfo or UTC).timestamp() * 1000)
    except ValueError:
        pass
    raise InvalidField(
        f"{str(at)[:40]!r} is not a valid time", field="at", fix="write it like 2025-07-01 or 2025-07-01T12:00Z"
    )

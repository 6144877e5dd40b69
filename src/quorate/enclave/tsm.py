"""Reads attestation reports in an SEV-SNP or TDX guest through configfs-tsm (Linux 6.7+; see docs/adr/privacy.md).

This code follows the kernel's Documentation/ABI/testing/configfs-tsm, but has never been run on real hardware.
"""

from __future__ import annotations

import os
import struct
from dataclasses import dataclass
from pathlib import Path
from uuid import UUID

from quorate.attestation.certificate_chains import unwrapped
from quorate.errors import QuorateError, WorldError
from quorate.files.saved_text import read_bytes
from quorate.model.attestation import COLLATERAL_BYTES_MAX, Attestation, HardwareFamily
from quorate.model.serialization.codec import decode, encode
from quorate.model.text_encodings import as_utf8

REPORTS = Path("/sys/kernel/config/tsm/report")
CERTIFICATES, COLLATERAL = "certificates.pem", "collateral"
_FIELD = "hardware-enclave"
_PROVIDERS: dict[str, HardwareFamily] = {"sev_guest": "amd-snp", "tdx_guest": "intel-tdx"}
_ROW = struct.Struct("<16sII")  # an entry of the host's certificate table: GUID, offset and size
_CHAIN = (
    UUID("63da758d-e664-4564-adc5-f4b93be8accd"),  # VCEK
    UUID("a8074bc2-a25a-483e-aae6-39c045a0b8a1"),  # VLEK
    UUID("4ab7b379-bbac-4fe4-a02f-05aef327c782"),  # ASK
    UUID("c0b406a4-a803-4952-9743-3fb6014cd0ae"),  # ARK
)


@dataclass(frozen=True)
class TsmReader:
    """Reads reports from the kernel. The certificates and the collateral (the vendor's data for checking a report)
    expire, so they are read from the directory `vendor` each time."""

    vendor: Path
    reports: Path

    def attest(self, report_data: bytes) -> Attestation:
        """Return unverified evidence for `report_data`. This may block for seconds. Raises WorldError."""
        if not self.reports.is_dir():
            message = f"{self.reports} is missing, and reports in Azure's virtual TPM are not read"
            raise _make_error(
                message, "use an SEV-SNP or TDX guest with Linux 6.7 or later, and load sev-guest or tdx-guest"
            )
        entry = self.reports / f"quorate-{os.urandom(8).hex()}"
        try:
            entry.mkdir()
            try:
                return decode(encode(self._evidence(entry, report_data)), Attestation)  # checks the size limits
            finally:
                entry.rmdir()
        except OSError as error:
            raise _make_error(f"{self.reports}: {error.strerror}", "run as root, and see the kernel's log") from None
        except QuorateError as error:
            raise _make_error(error.message, error.fix or "check the host and the vendor's files") from None

    def _evidence(self, entry: Path, report_data: bytes) -> Attestation:
        provider = _read(entry / "provider").decode("ascii", "replace").strip()
        if (family := _PROVIDERS.get(provider)) is None:
            raise _make_error(
                f"attestation reports of {provider[:40]!r} are not supported", "use an SEV-SNP or TDX guest"
            )
        before = _read(entry / "generation").strip()
        (entry / "inblob").write_bytes(report_data)
        report = _read(entry / "outblob")
        table = _read(entry / "auxblob") if family == "amd-snp" else b""
        if not before.isdigit() or _read(entry / "generation").strip() != b"%d" % (int(before) + 1):
            raise _make_error("another process wrote to the request for a report", "stop that process")
        if not report:
            raise _make_error(
                "the host returned an empty report", "check the host; TDX needs its quote generation service"
            )
        collateral = self._vendor_file(COLLATERAL)
        if family == "amd-snp":
            return Attestation(family, report, self._chain(table), unwrapped(collateral)[0])
        if not collateral:
            raise _make_error("a TDX quote needs Intel's collateral", f"save its JSON as {self.vendor / COLLATERAL}")
        return Attestation(family, report, (), collateral)

    def _chain(self, table: bytes) -> tuple[bytes, ...]:
        files = filter(None, (*_certificates_in(table), self._vendor_file(CERTIFICATES)))
        chain = tuple(dict.fromkeys(one for file in files for one in unwrapped(file)))
        if len(chain) < 3:
            message = f"the host's auxblob and your file have {len(chain)} of AMD's 3 certificates"
            raise _make_error(message, f"save the chip's chain as {self.vendor / CERTIFICATES}")
        return chain

    def _vendor_file(self, name: str) -> bytes:
        path = self.vendor / name
        return as_utf8(read_bytes(path, _FIELD, COLLATERAL_BYTES_MAX)) if path.exists() else b""


def _certificates_in(table: bytes) -> list[bytes]:
    """Return the AMD certificates in the host's table, whose rows are (GUID, offset, length) up to a zero GUID. Hosts
    differ in the GUID's byte order, so both orders are accepted."""
    found = []
    for guid, start, size in _ROW.iter_unpack(table[: len(table) - len(table) % _ROW.size]):
        if not any(guid):
            break
        if start + size > len(table):
            raise _make_error("the host's auxblob is damaged", "load the certificates on the host again")
        if UUID(bytes=guid) in _CHAIN or UUID(bytes_le=guid) in _CHAIN:
            found.append(table[start : start + size])
    return found


def _read(attribute: Path) -> bytes:
    with attribute.open("rb") as file:
        return file.read(Attestation.size_max)


def _make_error(message: str, fix: str) -> WorldError:
    return WorldError(message, field=_FIELD, fix=fix)

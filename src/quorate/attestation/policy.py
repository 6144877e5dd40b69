"""The content of verified evidence, and the verifier's requirements, which work alike for all hardware families."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

import msgspec

from quorate.attestation.binding import ReportBinding, check_nonce
from quorate.attestation.known_attacks import breaks_of
from quorate.errors import BrokenFamily, DebugEnclave, OldFirmware, OtherMeasurement, SimulatedEvidence
from quorate.model.attestation import HardwareFamily

SIMULATED: HardwareFamily = "sim-enclave"
DEBUG = "debug"
WEAK_STATUSES = (
    "SWHardeningNeeded",
    "ConfigurationNeeded",
    "ConfigurationAndSWHardeningNeeded",
    "OutOfDate",
    "OutOfDateConfigurationNeeded",
)
"""The TCB (trusted computing base) statuses that Intel gives to firmware with known weaknesses, if not revoked."""


class Measured(msgspec.Struct, frozen=True, kw_only=True):
    """The content of accepted evidence.

    `root` is the name of the trusted root, and `root_key` the SHA-256 of its key. `measurement` is the digest of the
    code that the enclave started with. `checked` and `unchecked` list the checks made and skipped, for display.
    `advisories` lists the vendor's advisories for this firmware and the known attacks on the hardware family.
    """

    family: HardwareFamily
    root: str
    root_key: str
    measurement: bytes
    report_data: bytes
    debug: bool
    firmware: dict[str, int]
    facts: dict[str, str]
    checked: tuple[str, ...]
    unchecked: tuple[str, ...] = ()
    advisories: tuple[str, ...] = ()

    @property
    def simulated(self) -> bool:
        return self.family == SIMULATED


@dataclass(frozen=True, kw_only=True)
class EvidencePolicy:
    """What `quorate.verify_evidence` requires of an enclave's attestation report.

    The default accepts genuine hardware that is not in debug mode, whatever code it runs.

    Args:
        allow: Weaknesses that you accept: `sim-enclave`, `debug`, or an Intel TCB status.
        refused: Hardware families that are always rejected, each with the reason.
        binding: The nonce, key and program that the report data must be bound to.
        nonce: The exact report data, for a report that was not created for Quorate.
        measurements: The launch measurements that you accept. Default: any.
        firmware_min: For each hardware family, the minimum version of each named part of its firmware.
        anchors: The trusted public keys of Arm CCA platforms, in DER.
    """

    allow: frozenset[str] = frozenset()
    refused: Mapping[HardwareFamily, str] = field(default_factory=dict)
    binding: ReportBinding | None = None
    nonce: bytes | None = None
    measurements: frozenset[bytes] = frozenset()
    firmware_min: Mapping[HardwareFamily, Mapping[str, int]] = field(default_factory=dict)
    anchors: tuple[bytes, ...] = ()

    def check_family(self, family: HardwareFamily) -> None:
        """Raise EvidenceRefused if this policy rejects a hardware family. No report is needed for this.

        Args:
            family: The name of the hardware family.
        """
        if family in self.refused:
            raise BrokenFamily(f"{family} is refused: {self.refused[family]}", fix="use another family of hardware")
        if family == SIMULATED and SIMULATED not in self.allow:
            raise SimulatedEvidence(
                "the enclave is SIMULATED: its operator can read everything",
                fix=f"pass --allow {SIMULATED}, for tests only",
            )

    def check_debug(self, debug: bool) -> None:
        """Raise DebugEnclave if an enclave is in debug mode and this policy does not allow that.

        Args:
            debug: Whether the enclave is in debug mode.
        """
        if debug and DEBUG not in self.allow:
            raise DebugEnclave(
                "the signatures are genuine, but the enclave is in debug mode: its host can read and change it",
                fix="start the enclave without debug mode",
            )

    def accept(self, found: Measured) -> Measured:
        """Apply this policy to a report whose signatures have already been verified.

        Args:
            found: What the report states.

        Returns:
            The same statement, with a record of which requirements were checked.

        Raises:
            EvidenceRefused: The report does not meet a requirement.
        """
        self.check_family(found.family)
        self.check_debug(found.debug)
        self._check_firmware(found)
        if self.nonce is not None:
            check_nonce(self.nonce, found.report_data)
        if self.binding is not None:
            self.binding.check(found.report_data)
        if self.measurements and found.measurement not in self.measurements:
            raise OtherMeasurement(
                f"the enclave was started with other code: {found.measurement.hex()}", fix="use another machine"
            )
        demands = {
            "freshness (a nonce)": self.nonce is not None or self.binding is not None,
            "key and program": self.binding is not None,
            "the measurement": bool(self.measurements),
            "a least firmware": bool(self.firmware_min.get(found.family)),
        }
        return msgspec.structs.replace(
            found,
            checked=(*found.checked, *(what for what, made in demands.items() if made)),
            unchecked=(*found.unchecked, *(what for what, made in demands.items() if not made)),
            advisories=(*found.advisories, *(known.name for known in breaks_of(found.family))),
        )

    def _check_firmware(self, found: Measured) -> None:
        for part, minimum in self.firmware_min.get(found.family, {}).items():
            if part not in found.firmware:
                parts = ", ".join(found.firmware) or "none"
                raise OldFirmware(
                    f"a minimum firmware version was demanded, but this firmware has no part {part} in the enclave's "
                    "attestation",
                    limit=parts,
                    fix="specify one of the listed parts",
                )
            if found.firmware[part] < minimum:
                raise OldFirmware(
                    f"the firmware part {part} has version {found.firmware[part]}, which is too old",
                    limit=f"at least {minimum}",
                    fix="update the firmware",
                )

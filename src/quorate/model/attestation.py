"""Attestation evidence of a chip, in its vendor's format. `attestation/` verifies it."""

from typing import Annotated, Literal

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import KIB

HardwareFamily = Literal["amd-snp", "intel-tdx", "intel-sgx", "nvidia-h100", "arm-cca", "sim-enclave"]
VM_FAMILIES: tuple[HardwareFamily, ...] = ("amd-snp", "intel-tdx")
"""The kinds of confidential VM in which a provider can run. Each name is also a capability in its offers."""
UNTESTED = "never run on real hardware"
"""The warning shown wherever such an enclave or a TPM is used, because their code is tested only against mocks."""
REPORT_BYTES_MAX = 16 * KIB
CERTIFICATE_BYTES_MAX = 4 * KIB
CERTIFICATES_MAX = 8
COLLATERAL_BYTES_MAX = 64 * KIB


class Attestation(Value, frozen=True, tag="attestation"):
    """The evidence of one enclave. `certificates` are DER, in any order. `collateral` is the vendor's current status
    data for its chips: Intel's JSON, or AMD's certificate revocation list. It may be empty."""

    size_max = 128 * KIB

    family: HardwareFamily
    report: Annotated[bytes, msgspec.Meta(max_length=REPORT_BYTES_MAX)]
    certificates: Annotated[
        tuple[Annotated[bytes, msgspec.Meta(max_length=CERTIFICATE_BYTES_MAX)], ...],
        msgspec.Meta(max_length=CERTIFICATES_MAX),
    ]
    collateral: Annotated[bytes, msgspec.Meta(max_length=COLLATERAL_BYTES_MAX)]

"""Published attacks ("breaks") on enclave hardware. The list is short, and is only updated with Quorate itself.

An attestation report cannot show whether its machine was attacked in one of these ways. Each verification result
therefore lists the attacks on its hardware family, and a user can refuse that family (see `deny_list.py`).
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.model.attestation import HardwareFamily

AS_OF = "December 2026"  # the date of the list below


class KnownBreak(NamedTuple):
    name: str
    families: tuple[HardwareFamily, ...]
    what: str
    source: str


_SNP: HardwareFamily = "amd-snp"
BREAKS = (
    KnownBreak(
        "TEE.fail",
        ("intel-tdx", "intel-sgx", _SNP, "nvidia-h100"),
        "a probe on DDR5 memory reads keys out of enclaves, and evidence is forged or relayed with them",
        "https://tee.fail",
    ),
    KnownBreak(
        "DDRop",
        ("intel-tdx", "intel-sgx", _SNP),
        "a device on DDR5 memory drops writes, so the enclave reads old data",
        "https://ddropattack.eu",
    ),
    KnownBreak(
        "WireTap",
        ("intel-sgx",),
        "a probe on DDR4 memory reads the key that signs quotes",
        "https://wiretap.fail",
    ),
    KnownBreak(
        "Battering RAM",
        ("intel-sgx", _SNP),
        "a device on DDR4 memory redirects addresses, and replays the enclave's memory",
        "https://batteringram.eu",
    ),
    KnownBreak(
        "BadFuse",
        (_SNP,),
        "software reads the root secret of a Milan chip, and can then sign any report",
        "https://arxiv.org/abs/2605.12990",
    ),
    KnownBreak(
        "BadRAM",
        (_SNP,),
        "a memory module lies about its size; newer firmware notices it",
        "AMD-SB-3015, CVE-2024-21944",
    ),
    KnownBreak(
        "RMPocalypse",
        (_SNP,),
        "the host overwrites the table that protects memory; newer firmware prevents it",
        "AMD-SB-3020, CVE-2025-0033",
    ),
    KnownBreak(
        "EntrySign",
        (_SNP,),
        "the host loads microcode of its own; newer firmware prevents it",
        "AMD-SB-3019, CVE-2024-56161",
    ),
)


def breaks_of(family: HardwareFamily) -> tuple[KnownBreak, ...]:
    return tuple(known for known in BREAKS if family in known.families)

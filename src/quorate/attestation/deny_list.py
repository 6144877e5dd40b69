"""Reads `enclaves.toml`, in which a user or an operator lists the hardware to refuse:

refuse = ["intel-sgx", "TEE.fail"]    # hardware families, or known attacks (all affected families are refused)
[firmware.amd-snp]
microcode = 219                       # minimum version
"""

from __future__ import annotations

import dataclasses
import tomllib
from typing import get_args

import msgspec

from quorate.attestation.known_attacks import BREAKS
from quorate.attestation.policy import EvidencePolicy
from quorate.errors import InvalidField
from quorate.model.attestation import HardwareFamily

RULES_FILE = "enclaves.toml"
RULES_BYTES_MAX = 1 << 16


class _Rules(msgspec.Struct, forbid_unknown_fields=True):
    refuse: list[str] = []
    firmware: dict[HardwareFamily, dict[str, int]] = {}


def tightened(policy: EvidencePolicy, text: bytes) -> EvidencePolicy:
    """Return `policy` with the file's rules added. Rules can only make it stricter. An invalid rule is an error."""
    try:
        rules = msgspec.convert(tomllib.loads(text.decode()), _Rules)
    except (ValueError, RecursionError) as error:
        raise InvalidField(str(error), field=RULES_FILE, fix="correct the file") from None
    refused = dict(policy.refused)
    for name in rules.refuse:
        refused |= _refused_by(name)
    firmware = {family: dict(parts) for family, parts in policy.firmware_min.items()}
    for family, parts in rules.firmware.items():
        known = firmware.setdefault(family, {})
        known |= {part: max(version, known.get(part, 0)) for part, version in parts.items()}
    return dataclasses.replace(policy, refused=refused, firmware_min=firmware)


def _refused_by(name: str) -> dict[HardwareFamily, str]:
    families: tuple[HardwareFamily, ...] = get_args(HardwareFamily)
    for family in families:
        if family == name:
            return {family: f"{RULES_FILE} names it"}
    for known in BREAKS:
        if known.name.lower() == name.lower():
            return dict.fromkeys(known.families, f"{RULES_FILE} names {known.name} ({known.source})")
    names = ", ".join((*families, *(known.name for known in BREAKS)))
    raise InvalidField(f"{name[:40]!r} is neither a hardware family nor a known attack", field=RULES_FILE, limit=names)

"""Reads this machine's rules for accepting enclaves. The file is read at each use, so a change applies at once."""

from __future__ import annotations

from pathlib import Path

from quorate.attestation.deny_list import RULES_BYTES_MAX, RULES_FILE, tightened
from quorate.attestation.policy import EvidencePolicy
from quorate.errors import InvalidField, UnreadableFile
from quorate.files.saved_text import read_text


def require_family(family: str, home: Path) -> None:
    """Raise BrokenFamily if the rules under `home` refuse this family (hardware type) of enclaves."""
    rules = with_rules_of(home, EvidencePolicy())
    for refused in rules.refused:
        if refused == family:
            rules.check_family(refused)


def with_rules_of(home: Path, policy: EvidencePolicy) -> EvidencePolicy:
    """Return `policy`, restricted further by the rules file under `home` if there is one."""
    path = home / RULES_FILE
    try:
        path.stat()
    except FileNotFoundError:
        return policy
    except OSError as error:
        raise UnreadableFile(f"{path}: {error.strerror}", field=RULES_FILE) from None
    return tightened(policy, read_text(path, RULES_FILE, RULES_BYTES_MAX, error=InvalidField).encode())

"""The files in which a process saves the governors' admission endpoints (`Desks`), readable without its store."""

from __future__ import annotations

from pathlib import Path

from quorate.errors import QuorateError, UnreadableFile
from quorate.files.private import replace_file
from quorate.model.networks.admission_endpoints import Desks
from quorate.model.serialization.codec import decode, encode

ENDPOINTS_FILE = "desks.cbor"
"""This file exists from protocol 10 on."""
ROOTS = "authorities.pem"
"""The certificate authorities that TLS trusts. Without this file, only the home's `authority.pem` is trusted."""


def load_endpoints(folder: Path) -> Desks | None:
    try:
        return decode((folder / ENDPOINTS_FILE).read_bytes(), Desks)
    except FileNotFoundError:
        return None
    except (OSError, QuorateError):
        fix = "restore the file from a backup, or run quorate node reconnect"
        raise UnreadableFile(f"{folder / ENDPOINTS_FILE} cannot be read", field="desks", fix=fix) from None


def save_endpoints(folder: Path, desks: Desks) -> None:
    replace_file(folder / ENDPOINTS_FILE, encode(desks))

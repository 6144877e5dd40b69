"""Parses the value of `--signer`: one key, or a file of public SSH keys or of OpenSSH's allowed signers."""

from __future__ import annotations

import base64
import os
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from typing import NamedTuple

from quorate.bundle.signatures import parse_signer
from quorate.bundle.ssh_signatures import NAMESPACE, fingerprint_of, split_fields
from quorate.errors import InvalidField
from quorate.files.saved_text import read_bytes
from quorate.model.text_encodings import plain_bytes
from quorate.model.units import MIB

FILE_BYTES_MAX = MIB
_FINGERPRINT = re.compile(r"SHA256:[A-Za-z0-9+/]{43}")
_WORD = r'(?:[^\s"]|"[^"]*")+'
_LINE = re.compile(rf"(?:({_WORD})\s+(?:({_WORD})\s+)??)??((?:ssh|ecdsa|sk)-\S+)\s+(AAAA\S+)(?:\s.*)?")
"""Matches a line of a key file: optional principals, optional options, the key type, the key, and a comment."""


class TrustedKeys(NamedTuple):
    """A set of keys, one of which must have signed the bundle. `label` is the value of `--signer`.

    `names` maps a key's id to its name in the key file. `excluded` maps each other key to why it does not count.
    """

    label: str
    names: Mapping[str, str]
    excluded: Mapping[str, str] = {}


def read_trusted_keys(text: str) -> TrustedKeys:
    """Return the keys that one `--signer` value names. Raises a UserError."""
    if _FINGERPRINT.fullmatch(key := text.strip()):
        return TrustedKeys(key, {key: ""})
    if key.startswith("did:"):
        return TrustedKeys(key, {parse_signer(key): ""})
    if not os.path.exists(text):
        message = f"{text[:80]!a} is not the did:key of a signer, an SSH fingerprint or a file"
        fix = "ask the signer for the line that `quorate key signer` prints, or for their public SSH key"
        raise InvalidField(message, field="signer", fix=fix)
    data = read_bytes(text, "signer", FILE_BYTES_MAX)
    return parse_key_file(plain_bytes(data).decode(errors="replace"), text, datetime.now(UTC))


def parse_key_file(text: str, label: str, now: datetime) -> TrustedKeys:
    """Parse public keys, one on each line, or OpenSSH's allowed signers. Raises InvalidField."""
    names: dict[str, str] = {}
    excluded = {}
    fix = "pass a .pub file, a list of public keys, or an allowed_signers file"
    for number, line in enumerate(map(str.strip, re.split(r"\r\n?|\n", text.replace("\ufeff", " "))), 1):
        if not line or line.startswith("#"):
            continue
        try:
            principals, options, fingerprint = _parse_line(line)
            reasons = [reason for option in options if (reason := _explain_exclusion(option, now))]
        except (ValueError, OverflowError):  # The error omits the line, which may be part of a private key.
            raise InvalidField(f"line {number} of {label} is not a public SSH key", field="signer", fix=fix) from None
        if reasons:
            excluded[fingerprint] = f"line {number} {reasons[0]}"
        else:
            names.setdefault(fingerprint, principals or f"a key of {label}")
    if not names and not excluded:
        raise InvalidField(f"{label} has no keys", field="signer", fix=fix)
    return TrustedKeys(label, names, excluded)


def _parse_line(line: str) -> tuple[str, list[str], str]:
    if not (found := _LINE.fullmatch(line)):
        raise ValueError
    principals, options, kind, encoded = found.groups("")
    key = base64.b64decode(encoded, validate=True)
    if base64.b64encode(key).decode() != encoded:
        raise ValueError
    is_certificate = "-cert-" in kind  # Not all of a certificate's fields are strings. It never matches a signer.
    if re.search("^[@!]|=|^cert-authority$", principals) or not (
        is_certificate or split_fields(key)[0] == kind.encode()
    ):
        raise ValueError  # For example `@revoked`, or options without principals.
    return principals.strip('"'), re.findall(r'(?:[^,"]|"[^"]*")+', options), fingerprint_of(key)


def _explain_exclusion(option: str, now: datetime) -> str:
    """Return why an option excludes its key from confirming a bundle, or an empty string. Raises ValueError."""
    name, _, value = option.replace('"', "").partition("=")
    if (name := name.lower()) == "namespaces":
        patterns = value.replace("[", "[[]").split(",")
        matching = [pattern for pattern in patterns if fnmatchcase(NAMESPACE, pattern.removeprefix("!"))]
        is_allowed = matching and not any(pattern.startswith("!") for pattern in matching)
        return "" if is_allowed else f"does not have {NAMESPACE} among its namespaces"
    if name not in ("valid-after", "valid-before"):
        return f"has the unsupported option {name[:40]!a}"
    if not (found := re.fullmatch(r"([0-9]{8})([0-9]{4}|[0-9]{6})?(Z?)", value.upper())):
        raise ValueError
    moment = datetime.fromisoformat(f"{found[1]}T{found[2] or '00'}{found[3]}").astimezone(UTC)
    # Compare with the current time. The signer chooses a signature's time, so a key thief could backdate it.
    return "" if (now >= moment if name == "valid-after" else now <= moment) else f"has {name}={value}"

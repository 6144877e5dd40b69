"""Creates and loads the key with which a user signs bundles. The key needs no network or registration."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Literal

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from quorate import __version__
from quorate.bundle.signatures import Action, Signing
from quorate.client.wall_clock import now_ms
from quorate.errors import PolicyRefused, WrongKey
from quorate.execute.native import host_requirements
from quorate.files.keys import read_secret, write_secret
from quorate.texts.strict_parsers import time_text

KEY_FILE = "signing-key.pem"


def find_key_file() -> Path:
    """Return the path of the signing key. A pseudonym, which the variable `AS_VARIABLE` selects, has its own key,
    because a shared one would identify its owner."""
    from quorate.client.keys.keyring import AS_VARIABLE, pseudonym_keyring
    from quorate.home.config import home_folder

    purpose = os.environ.get(AS_VARIABLE)
    return (pseudonym_keyring(home_folder(), purpose).folder if purpose else home_folder()) / KEY_FILE


def load_signing_key() -> Ed25519PrivateKey:
    """Return the user's key, and create it at its first use. Raises a UserError or a WorldError."""
    path = find_key_file()
    if not os.path.lexists(path):
        text = Ed25519PrivateKey.generate().private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        with contextlib.suppress(PolicyRefused):  # Another process has just created the key.
            write_secret(path, text)
    with contextlib.suppress(ValueError, TypeError, UnsupportedAlgorithm):
        if isinstance(key := serialization.load_pem_private_key(read_secret(path), None), Ed25519PrivateKey):
            return key
    fix = "restore it from a backup, or move it away to get a new key"
    raise WrongKey(f"{path} is not an unencrypted Ed25519 key in PEM", field="key", fix=fix)


def prepare_signing(key: Ed25519PrivateKey, action: Action, *, is_on_cluster: bool = False) -> Signing:
    """Return the key and the facts that a signature states: action, time, processor and release.

    No processor is named for an export or on a cluster's login node, because this machine has not run the script.
    """
    makers: dict[str, Literal["amd", "intel"]] = {"amd": "amd", "intel": "intel"}
    processor: Literal["amd", "intel", ""] = (
        "" if action == "exported" or is_on_cluster else makers.get(host_requirements.maker(), "")
    )
    return Signing(key, action, time_text(now_ms() // 1000 * 1000), processor, __version__)

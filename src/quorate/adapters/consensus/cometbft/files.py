"""The engine's files in the node's private directory.

consensus.key      the key that signs votes
consensus.signed   the last vote that this key signed; never restore it from a backup
cometbft/          blocks and configuration, which can all be rebuilt with help from the other validators
cometbft.log       the engine's log
"""

from __future__ import annotations

import hashlib
import os
import shutil
from base64 import b64encode
from pathlib import Path

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from quorate.errors import InvalidField
from quorate.files.keys import read_secret, write_secret
from quorate.files.private import make_private_folder, replace_file

KEY_KINDS = {32: "ed25519", 1952: "ml_dsa_65"}  # by the length of the public key in bytes
_TYPES = {"ed25519": "tendermint/PubKeyEd25519", "ml_dsa_65": "cometbft/PubKeyMlDsa65"}
JOURNAL_FILES_KEPT = 8


class _Key(msgspec.Struct):
    type: str
    value: bytes


class _KeyFile(msgspec.Struct):
    pub_key: _Key
    priv_key: _Key


def key_kind(public: bytes) -> str:
    return KEY_KINDS[len(public)]


def key_json(public: bytes) -> dict[str, str]:
    return {"type": _TYPES[key_kind(public)], "value": b64encode(public).decode()}


def key_address(public: bytes) -> str:
    return hashlib.sha256(public).hexdigest()[:40]


def ed25519_key_file(seed: bytes) -> bytes:
    public = Ed25519PrivateKey.from_private_bytes(seed).public_key().public_bytes_raw()
    pair = _KeyFile(_Key(_TYPES["ed25519"], public), _Key("tendermint/PrivKeyEd25519", seed + public))
    return msgspec.json.encode(pair)


def public_part(key_file: bytes) -> bytes:
    """Return the public key in a CometBFT key file. Raises InvalidField."""
    try:
        key = msgspec.json.decode(key_file, type=_KeyFile).pub_key
        if _TYPES[key_kind(key.value)] == key.type:
            return key.value
    except (msgspec.MsgspecError, KeyError):
        pass
    fix = "use a file in the format of priv_validator_key.json"
    raise InvalidField("the file is not a CometBFT key", field="consensus-key", limit="Ed25519 or ML-DSA-65", fix=fix)


class EngineFiles:
    """The paths of the engine's files. It has all blocks from the height `first_block`, or none if that is 0."""

    def __init__(self, folder: Path) -> None:
        self.key, self.signed = folder / "consensus.key", folder / "consensus.signed"
        self.home, self.log = folder / "cometbft", folder / "cometbft.log"
        # These names are no longer than the API socket's (`door.sock`), whose path length was already checked.
        self.abci = folder / "abci.sock"
        self.rpc = folder / "rpc.sock"
        self.relay = folder / "ask.sock"
        self._first = self.home / "data" / "first_block"
        self.first_block = int(self._first.read_text()) if self._first.exists() else 0

    def create(self, key_file: bytes = b"") -> None:
        """Save the voting key, which must never have voted in this network. Without `key_file`, generate one."""
        write_secret(self.key, key_file or ed25519_key_file(os.urandom(32)))
        self.sign_from(0)

    def public_key(self) -> bytes:
        return public_part(read_secret(self.key))

    def peer_key_file(self) -> bytes:
        """Return the key for peer connections. It is derived from the voting key, so it survives a loss of data."""
        return ed25519_key_file(hashlib.sha256(b"quorate cometbft peer" + read_secret(self.key)).digest())

    def sign_from(self, height: int) -> None:
        """Make the engine refuse to sign anything below this height."""
        replace_file(self.signed, msgspec.json.encode({"height": str(height), "round": 0, "step": 0}))

    def note_first_block(self, height: int) -> None:
        if height != self.first_block:
            make_private_folder(self._first.parent)
            replace_file(self._first, b"%d" % height)
            self.first_block = height

    def header(self, subject: bytes) -> Path:
        return self.home / "data" / f"header-{hashlib.sha256(subject).hexdigest()}.json"

    def forget_blocks(self) -> None:
        self.note_first_block(0)
        shutil.rmtree(self.home, ignore_errors=True)

    def trim_journal(self) -> None:
        """Delete old write-ahead log files. The engine keeps 1 GB in 10 MB files, but replays only the last block."""
        old = sorted(self.home.glob("data/cs.wal/wal.[0-9]*"), key=lambda path: int(path.suffix[1:]))
        for path in old[:-JOURNAL_FILES_KEPT]:
            path.unlink(missing_ok=True)

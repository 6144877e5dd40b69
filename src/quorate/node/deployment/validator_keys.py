"""Creates a validator's keys: one for its votes in CometBFT (the *engine*), and one for its shares of random draws."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from quorate.adapters.consensus.cometbft.files import KEY_KINDS, EngineFiles, key_kind, public_part
from quorate.adapters.consensus.cometbft.process import PACKAGE, VERSIONS, find_engine, locate_built_engine
from quorate.crypto.secp256k1 import EvmKey
from quorate.crypto.threshold_coin import public_key
from quorate.errors import InvalidField, MissingEngine
from quorate.files.keys import read_secret, write_secret
from quorate.home.keys import ensure_identity
from quorate.model.text_encodings import as_utf8
from quorate.model.validators import SeatKeys

T = TypeVar("T")


def engine_for(key_file: Path | None) -> str:
    """Return the path of a CometBFT program that supports the type of the key in `key_file` (by default ed25519). Raise
    MissingEngine if there is none."""
    return str(find_engine(_key_type(key_file)))


def run_with_engine(step: Callable[[], T], key_file: Path | None, note: Callable[[str], None]) -> T:
    """Run `step`, which sets up a validator, and return its result. If only CometBFT is missing, build it and retry.

    `step` must change nothing before it raises MissingEngine. Its other errors then appear before the long build.
    Nothing is built if the operator has set QUORATE_COMETBFT or passes a `key_file`. `note` reports the progress.
    """
    try:
        return step()
    except MissingEngine as missing:
        from quorate.node.deployment import go_build  # few commands need the downloader

        if key_file or os.environ.get("QUORATE_COMETBFT") or not go_build.can_build_here():
            raise
        version = VERSIONS[_key_type(None)]
        note(f"{missing.message}, so Quorate builds {version} with the Go of conda-forge, once; that takes minutes")
        go_build.build_go_program(f"{PACKAGE}@v{version}", locate_built_engine())
        note(f"built {locate_built_engine()}")
    return step()


def require_same_kind(key_bytes: int, key_file: Path | None, again: str) -> None:
    theirs = KEY_KINDS.get(key_bytes, "an unknown kind")
    if _key_type(key_file) != theirs:
        fix = (
            f"{again} {'without' if theirs == _key_type(None) else 'with'} --consensus-key; "
            "see docs/guides/machines/validators.md"
        )
        raise InvalidField(
            f"this validator has a key of type {_key_type(key_file)}, which the network does not use",
            field="consensus-key",
            limit=f"{theirs} in this network",
            fix=fix,
        )


def make_validator_keys(folder: Path, key_file: Path | None, *, founds: bool) -> SeatKeys:
    """Create the keys of a validator that has never run, reusing any from an earlier attempt. Return the public keys.
    `founds` means that it is among the ledger's first validators."""
    files = EngineFiles(folder)
    if not files.key.exists():
        files.create(as_utf8(read_secret(key_file)) if key_file else b"")
    if founds:
        files.note_first_block(1)
    if not (folder / "draw.key").exists():
        write_secret(folder / "draw.key", os.urandom(32))
    draw = public_key(read_secret(folder / "draw.key"))
    return SeatKeys(vote=files.public_key(), draw=draw, evm=EvmKey(ensure_identity(folder)).public)


def _key_type(key_file: Path | None) -> str:
    return key_kind(public_part(as_utf8(read_secret(key_file)))) if key_file else "ed25519"

"""Writes the site of a member into one file while it runs, and makes a site from such a file (docs/adr/0073).

The store in a backup is marked. A node that starts from it recovers first (`node/serving.py`), however it was unpacked.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate.adapters.files import create_private_file, sync_folder, world_error
from quorate.adapters.keys import read_secret
from quorate.adapters.storage.sqlite import SqliteStore, copy_store
from quorate.adapters.zip_archive import bad_backup, read_archive, write_archive
from quorate.crypto.signing import Identity
from quorate.errors import (
    AlreadyJoined,
    InvalidField,
    OtherVersion,
    PeerError,
    PolicyRefused,
    UnreadableFile,
    UserError,
)
from quorate.node.addresses import require_free
from quorate.node.config import load_config, load_genesis
from quorate.node.serving import RESTORED
from quorate.node.site.configs import save_config
from quorate.node.site.control import alone

STORE, GENESIS = "node/store.db", "network.cbor"
_NAME = r"\w[\w.-]{0,79}"
KEPT = re.compile(
    r"network\.cbor|authority\.pem|artefact\.key|node/(config\.json|store\.db|tls\.pem|(identity|seal|tls|bucket)\.key)"
    r"|node/blobs/[0-9a-f]{2}/[0-9a-f]{62,64}|node/data/[0-9a-f]{64}/[0-9]{1,12}"
    rf"|client/identity\.key|client/(jobs|names|data|submitted)/{_NAME}"
)
"""The files of a backup. Logs, locks, compiled programs and unfinished downloads are left out."""
_NEEDED = (GENESIS, STORE, "authority.pem", "node/config.json", "node/identity.key", "node/tls.pem", "node/tls.key")
_NEEDED_BY = {"provider": ("node/seal.key", "artefact.key"), "requester": ("client/identity.key",)}


class Backup(NamedTuple):
    node: str
    network: str
    files: int
    size_bytes: int


def write_backup(home: Path, target: Path) -> Backup:
    """Writes a file of mode 0600 that has the node's keys. It never replaces a file, and never leaves half of one."""
    network = load_genesis(home).name
    _require_member(home)
    if os.path.lexists(target):
        raise InvalidField(f"{target} exists", field="file", fix="name a new file")
    try:
        with tempfile.TemporaryDirectory(prefix=".backup-", dir=target.parent) as folder:
            store, whole = Path(folder, "store.db"), Path(folder, "backup")
            # The store comes first: blobs and keys of jobs are on disk before the rows that name them.
            copy_store(home / STORE, store)
            asyncio.run(_mark(store))
            with os.fdopen(create_private_file(whole), "wb") as out:
                files = write_archive(out, _files(home, store))
                out.flush()
                os.fsync(out.fileno())
            whole.rename(target)
        sync_folder(target.parent)
    except OSError as fault:
        raise world_error(fault, target, "writing") from None
    return Backup(_node_id(home), network, files, target.stat().st_size)


def _files(home: Path, store: Path) -> Iterator[tuple[str, Path]]:
    for pattern in ("*", "node/*", "node/blobs/*/*", "node/data/*/*", "client/*", "client/*/*"):
        for path in home.glob(pattern):
            if KEPT.fullmatch(name := path.relative_to(home).as_posix()):
                yield name, store if name == STORE else path


def _require_member(home: Path) -> None:
    if (home / "authority.key").exists() or (home / "sequencer").exists():
        raise PolicyRefused(
            "a founder has no backup: an older ledger would undo payments, and the authority's key stays here",
            field="node",
            limit="providers and requesters that joined",
            fix="keep QUORATE_HOME on a mirrored disk, or let several validators keep the ledger",
        )
    for role in load_config(home / "node" / "config.json").roles:
        if role not in _NEEDED_BY:
            raise PolicyRefused(
                f"a {role} has no backup: with an older store it could sign twice and lose its stake",
                field="node",
                limit="providers and requesters that joined",
                fix="if its disk is lost, remove it and join with a new invitation",
            )


async def _mark(path: Path) -> None:
    store = SqliteStore(path)
    try:
        await store.save([RESTORED])
    finally:
        await store.close()


def _node_id(home: Path) -> str:
    return Identity.from_bytes(read_secret(home / "node" / "identity.key")).node_id.hex()


def restore_backup(home: Path, source: Path, listen: str | None = None) -> Backup:
    """Makes a site under `home`, which must have none, and does not start it. After an error, nothing is left.
    `listen` replaces the address in the backup."""
    if not source.is_file():
        raise UnreadableFile(f"{source} is no file", field="backup", fix="name a file that quorate node backup wrote")
    is_new = not home.exists()
    try:
        with (
            alone(home),
            source.open("rb") as file,
            tempfile.TemporaryDirectory(prefix=".restore-", dir=home) as folder,
        ):
            _require_no_node(home)
            files = read_archive(file, Path(folder), KEPT)
            node, network = _checked(Path(folder))
            _place(Path(folder), listen)
            _move_in(Path(folder), home)
    except OSError as fault:
        raise world_error(fault, source, "restoring") from None
    finally:
        if is_new:
            with contextlib.suppress(OSError):
                home.rmdir()
    return Backup(node, network, files, source.stat().st_size)


def _require_no_node(home: Path) -> None:
    if any(os.path.lexists(home / name) for name in (GENESIS, "node", "client")):
        fix = f"quorate node stop, then move {home} away or choose another QUORATE_HOME"
        raise AlreadyJoined(f"{home} has a node, and a restore replaces nothing", field="QUORATE_HOME", fix=fix)


def _place(folder: Path, listen: str | None) -> None:
    config = replace(load_config(folder / "node" / "config.json"), home=str(folder))  # a start sets the true home
    if listen is not None:
        if not config.listen and not config.listen_is_chosen:
            raise InvalidField("this node only dials out", field="listen", fix="leave --listen out")
        config = replace(config, listen=listen, listen_is_chosen=False)
        save_config(config)
    if config.listen and not config.listen_is_chosen:
        require_free(config.listen, "restore with --listen HOST:PORT")


def _checked(folder: Path) -> tuple[str, str]:
    """The node's id and the network's name, if a node can start from these files."""
    _require_files(folder, _NEEDED)
    try:
        node, network = _node_id(folder), load_genesis(folder).name
        config = load_config(folder / "node" / "config.json")
    except OtherVersion:
        raise
    except (UserError, PeerError) as fault:
        raise bad_backup(f"its {fault.field} cannot be read") from None
    if config.name != "node":
        raise bad_backup("its configuration names another folder")
    _require_member(folder)
    for role in config.roles:
        _require_files(folder, _NEEDED_BY[role])
    asyncio.run(_mark(folder / STORE))  # this also checks the version of the store
    return node, network


def _require_files(folder: Path, names: tuple[str, ...]) -> None:
    for name in names:
        if not (folder / name).exists():
            raise bad_backup(f"it lacks {name}")


def _move_in(folder: Path, home: Path) -> None:
    """The genesis comes last, because nothing starts without it."""
    with contextlib.ExitStack() as undo:
        for path in sorted(folder.iterdir(), key=lambda path: path.name == GENESIS):
            undo.callback(path.rename(home / path.name).rename, path)
            sync_folder(home)
        undo.pop_all()

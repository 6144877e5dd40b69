"""Writes the site of a member into one file while it runs, and makes a site from such a file (docs/adr/0073).

The store in a backup is marked. A node that starts from it recovers first (`node/serving.py`), however it was unpacked.
No backup has a ledger, the record of a vote, or the authority's key (docs/adr/0085).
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
from quorate.attestation.rules import RULES_FILE
from quorate.errors import (
    AlreadyJoined,
    InvalidField,
    OtherVersion,
    PeerError,
    PolicyRefused,
    UnreadableFile,
    UserError,
)
from quorate.model.leaving import bad_backup
from quorate.node.addresses import in_a_row, require_free
from quorate.node.config import load_config, load_genesis
from quorate.node.home import is_local
from quorate.node.serving import BACKUP_MARKS
from quorate.node.site.configs import save_config
from quorate.node.site.control import alone, is_up
from quorate.node.site.migration import convert
from quorate.node.site.original import identity_under, require_stopped
from quorate.node.site.seat_keys import engine_for
from quorate.node.site.staged import stage
from quorate.node.wiring import backup_tools

STORE, CONFIG, GENESIS = "node/store.db", "node/config.json", "network.cbor"
_NAME = r"\w[\w.-]{0,79}"
_USER = rf"client/(as/{_NAME}/)?((tickets|notes)/{_NAME}/)?"
KEPT = re.compile(
    r"network\.cbor|authority\.pem|artefact\.key|enclaves\.toml|node/store\.db|functions/[a-z][a-z0-9_-]{0,39}"
    r"|(node|validator)/((config|addresses)\.json|tls\.pem|(identity|seal|tls|bucket|consensus|draw)\.key)"
    r"|node/blobs/[0-9a-f]{2}/[0-9a-f]{62,64}|node/data/[0-9a-f]{64}/[0-9]{1,12}"
    rf"|{_USER}((identity|vault|vault-[0-9]+|ticket|order|note)\.key|door\.json)"
    rf"|{_USER}(shown|redeemed|closed|named|refused|node|seen|used)"
    r"|node/notes/[0-9a-f]+/(note\.key|closed|named|refused|seen)"
    rf"|{_USER}(jobs|names|data|submitted|plans|places|shunned|models|tails|splits|budgets/{_NAME})/{_NAME}"
    rf"|{_USER}proposals/[0-9a-f]{{64}}\.{_NAME}"
)
"""The files of a backup. Logs, locks, compiled programs and unfinished downloads are left out."""
_PAPERS, _SEAT = ("config.json", "identity.key", "tls.pem", "tls.key"), ("consensus.key", "draw.key")
_NEEDED = (GENESIS, "authority.pem", *(f"node/{name}" for name in _PAPERS))
_SURVIVORS = (GENESIS, "authority.pem", "artefact.key", "validator")
_NEEDED_BY = {
    "provider": (STORE, "node/seal.key", "artefact.key"),
    "requester": (STORE, "client/identity.key"),
    "authority": (STORE,),
    "validator": tuple(f"node/{name}" for name in _SEAT),
}


class Backup(NamedTuple):
    """A restore also needs the files `kept_apart`. With `has_validator` it needs others that still make blocks."""

    node: str
    network: str
    files: int
    size_bytes: int
    kept_apart: tuple[str, ...]
    has_validator: bool


def write_backup(home: Path, target: Path) -> Backup:
    """Writes a file of mode 0600 that has the node's keys. It never replaces a file, and never leaves half of one."""
    load_genesis(home)
    roles, tools = _roles(home), backup_tools()
    if os.path.lexists(target):
        raise InvalidField(f"{target} exists", field="file", fix="name a new file")
    try:
        with tempfile.TemporaryDirectory(prefix=".backup-", dir=target.parent) as folder:
            store, whole = Path(folder, "store.db"), Path(folder, "backup")
            # The store comes first: blobs and keys of jobs are on disk before the rows that name them.
            if "validator" not in roles:
                tools.copy_store(home / STORE, store)
                asyncio.run(_mark(store))
            with os.fdopen(create_private_file(whole), "wb") as out:
                files = tools.write_archive(out, _files(home, store))
                out.flush()
                os.fsync(out.fileno())
            whole.rename(target)
        sync_folder(target.parent)
    except OSError as fault:
        raise world_error(fault, target, "writing") from None
    return _described(home, files, target)


def _files(home: Path, store: Path) -> Iterator[tuple[str, Path]]:
    of_node = ("node/*", "node/blobs/*/*", "node/data/*/*", "node/notes/*/*")
    for pattern in ("*", "functions/*", *of_node, "client/**/*", "validator/*"):
        for path in home.glob(pattern):
            if KEPT.fullmatch(name := path.relative_to(home).as_posix()) and (name != STORE or store.exists()):
                yield name, store if name == STORE else path


def _roles(home: Path) -> tuple[str, ...]:
    """Those of the process `node`. Raises PolicyRefused if no backup can restore it safely."""
    roles = load_config(home / CONFIG).roles
    if is_local(str(home)):
        fix = "quorate localnet down, then move the whole QUORATE_HOME"
        raise PolicyRefused("a local network has no backup", field="node", fix=fix)
    if not _NEEDED_BY.keys() >= set(roles) or ("validator" in roles and len(roles) > 1):
        why = f"a {'+'.join(roles)} has no backup: with an older ledger it would sign twice"
        raise PolicyRefused(why, field="roles", fix="give the ledger a process of its own")
    return roles


def kept_apart(home: Path) -> tuple[str, ...]:
    """What a restore needs and no backup has."""
    if "authority" not in _roles(home):
        return ()
    return ("authority.key",) if load_genesis(home).validators else ("authority.key", "sequencer")


def _described(home: Path, files: int, file: Path) -> Backup:
    node, network = identity_under(home).node_id.hex(), load_genesis(home).name
    return Backup(node, network, files, file.stat().st_size, kept_apart(home), any(home.glob("*/consensus.key")))


async def _mark(path: Path) -> None:
    store = backup_tools().open_store(path)
    try:
        await store.save(BACKUP_MARKS)
    finally:
        await store.close()


def restore_backup(home: Path, source: Path, listen: str | None = None, *, old_node_is_gone: bool = False) -> Backup:
    """Makes a site under `home`, which must have none, and does not start it. After an error, nothing is left.
    `listen` replaces the address in the backup. `old_node_is_gone` counts only if the founder cannot be asked."""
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
            files = backup_tools().read_archive(file, Path(folder), KEPT)
            _check(Path(folder))
            require_stopped(Path(folder), is_promised=old_node_is_gone)
            _require_rest(Path(folder), home)
            convert(Path(folder))
            _place(Path(folder), listen)
            _move_in(Path(folder), home)
    except OSError as fault:
        raise world_error(fault, source, "restoring") from None
    finally:
        if is_new:
            with contextlib.suppress(OSError):
                home.rmdir()
    return _described(home, files, source)


def rehearse_restore(source: Path) -> None:
    """Raises what a restore would raise about this file. Nothing is left afterwards."""
    with source.open("rb") as file, tempfile.TemporaryDirectory(prefix=".restore-", dir=source.parent) as folder:
        backup_tools().read_archive(file, Path(folder), KEPT)
        _check(Path(folder))


def stage_restore(home: Path, source: Path) -> None:
    """Lays the stores of a backup beside those of its running node, whose next start takes them. Keys and settings
    stay as they are, because they may be newer."""
    with source.open("rb") as file, tempfile.TemporaryDirectory(prefix=".restore-", dir=home) as name:
        folder = Path(name)
        backup_tools().read_archive(file, folder, KEPT)
        _check(folder)
        if (identity_under(folder).node_id, load_genesis(folder)) != (identity_under(home).node_id, load_genesis(home)):
            raise bad_backup("it is that of another node")
        _require_files(folder, (STORE,))
        stage(folder / "node", home / "node")


def _require_no_node(home: Path) -> None:
    if is_up(home) or any(os.path.lexists(home / name) for name in ("node", "client")):
        away = "its folders node and client" if (home / "authority.key").exists() else home
        fix = f"quorate node stop, then move {away} away or choose another QUORATE_HOME"
        raise AlreadyJoined(f"{home} has a node, and a restore replaces nothing", field="QUORATE_HOME", fix=fix)


def _require_rest(folder: Path, home: Path) -> None:
    """A founder is restored beside what its backup lacks. All other nodes need a home without a network."""
    apart = kept_apart(folder)
    is_other = (home / GENESIS).exists() and load_genesis(home) != load_genesis(folder)
    if is_other or (not apart and any((home / name).exists() for name in (GENESIS, "authority.key"))):
        raise AlreadyJoined(f"{home} belongs to another site", field="QUORATE_HOME", fix="choose another QUORATE_HOME")
    if "authority.key" in apart and not (home / "authority.key").exists():
        fix = f"put your own copy into {home}"
        raise PolicyRefused("is in no backup, and a founder needs it", field="authority.key", fix=fix)
    if "sequencer" in apart and not (home / "sequencer" / "store.db").exists():
        fix = f"move the folder sequencer from the old disk into {home}; never use an older copy"
        raise PolicyRefused("is in no backup, because an older ledger would pay twice", field="sequencer", fix=fix)


def _place(folder: Path, listen: str | None) -> None:
    config = replace(load_config(folder / CONFIG), home=str(folder))  # a start sets the true home
    is_founder = "authority" in config.roles
    if listen is not None:
        if is_founder or not (config.listen or config.listen_is_chosen):
            why = "all members dial the founder at its old address" if is_founder else "this node only dials out"
            raise InvalidField(why, field="listen", fix="leave --listen out")
        engine = config.engine_listen and str(in_a_row(listen, 2)[1])
        config = replace(config, listen=listen, listen_is_chosen=False, engine_listen=engine)
        save_config(config)
    fix = "give this machine the founder's address" if is_founder else "restore with --listen HOST:PORT"
    for address in () if config.listen_is_chosen else filter(None, (config.listen, config.engine_listen)):
        require_free(address, fix)
    for key in folder.glob("*/consensus.key"):
        validator = load_config(key.with_name("config.json"))
        save_config(replace(validator, home=str(folder), name=key.parent.name, engine_program=engine_for(key)))


def _check(folder: Path) -> None:
    """Raises unless a node can start from these files."""
    _require_files(folder, _NEEDED)
    try:
        identity_under(folder)
        genesis, config = load_genesis(folder), load_config(folder / CONFIG)
    except OtherVersion:
        raise
    except (UserError, PeerError) as fault:
        raise bad_backup(f"its {fault.field} cannot be read") from None
    if config.name != "node":
        raise bad_backup("its configuration names another folder")
    for role in _roles(folder):
        _require_files(folder, _NEEDED_BY[role])
    if "authority" in config.roles and genesis.validators:
        _require_files(folder, tuple(f"validator/{name}" for name in (*_PAPERS, *_SEAT)))
    if (folder / STORE).exists():
        asyncio.run(_mark(folder / STORE))  # this also checks the version of the store


def _require_files(folder: Path, names: tuple[str, ...]) -> None:
    for name in names:
        if not (folder / name).exists():
            raise bad_backup(f"it lacks {name}")


def _move_in(folder: Path, home: Path) -> None:
    """The genesis comes last, because nothing starts without it. A validator that has survived stays as it is."""
    with contextlib.ExitStack() as undo:
        for path in sorted(folder.iterdir(), key=lambda path: path.name == GENESIS):
            if path.name in _SURVIVORS and (home / GENESIS).exists() and (home / path.name).exists():
                continue
            if path.name == RULES_FILE and (home / RULES_FILE).exists():  # these rules may be newer
                continue
            undo.callback(path.rename(home / path.name).rename, path)
            sync_folder(home)
        undo.pop_all()

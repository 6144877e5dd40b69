"""Backs up a member's running deployment into one file, and restores a deployment from such a file.

The store in a backup carries a marker, so a node that starts from it runs recovery first (`node/drain_state.py`), even
if it was unpacked by hand. No backup contains a ledger, a validator's votes or the authority's key
(docs/adr/networks.md).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import tempfile
import zipfile
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import IO, NamedTuple

from msgspec.structs import replace

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.errors import (
    AlreadyJoined,
    BadBackup,
    InvalidField,
    OtherVersion,
    PeerError,
    PolicyRefused,
    UnreadableFile,
    UserError,
    WorldError,
)
from quorate.files.keys import read_secret
from quorate.files.local_paths import require_local
from quorate.files.operating_system import sync_folder
from quorate.files.private import open_private_replacement, world_error
from quorate.home.config import load_config, load_genesis
from quorate.home.home_format import FORMAT_BYTES_MAX, SECOND, format_in, format_of
from quorate.home.paths import AGENTS, FORMAT_FILE, is_local
from quorate.model.networks.node_departure import bad_backup
from quorate.model.serialization.codec import decode
from quorate.model.validators import Handover
from quorate.node.deployment.backup_files import KEPT, is_database, kept_files
from quorate.node.deployment.configs import save_config
from quorate.node.deployment.control import is_up, lock_home
from quorate.node.deployment.duplicate_check import identity_under, require_stopped
from quorate.node.deployment.migration import convert
from quorate.node.deployment.sealed_key import NODE_KEY
from quorate.node.deployment.staged_restore import stage
from quorate.node.deployment.validator_keys import engine_for
from quorate.node.drain_state import BACKUP_MARKS
from quorate.node.listen_addresses import consecutive_addresses, require_free
from quorate.node.peers.quorum_reads import HANDOVER
from quorate.node.wiring import backup_tools

STORE, CONFIG, GENESIS = "node/store.db", "node/config.json", "network.cbor"
SEQUENCER_KEY = "sequencer/identity.key"
_ANCHOR = re.compile(r"agents/[^/]+/anchors/.*")
_BASE_FILES, _VALIDATOR_KEYS = ("config.json", "identity.key", "tls.pem", "tls.key"), ("consensus.key", "draw.key")
_NEEDED = (GENESIS, "authority.pem", *(f"node/{name}" for name in _BASE_FILES))
_NETWORK_FILES = (GENESIS, "authority.pem", "artefact.key", "validator")
_OR_RECOVER = "; if the server's disk is lost, you need a recovery file and quorate network recover"
_NEEDED_BY = {
    "provider": (STORE, "node/seal.key", "artefact.key"),
    "requester": (STORE, "client/identity.key"),
    "authority": (),
    "validator": tuple(f"node/{name}" for name in _VALIDATOR_KEYS),
}


class Backup(NamedTuple):
    """Describes a backup file. A restore also needs the files in `kept_apart`, which the backup omits. If
    `has_validator` is set, it also needs other validators that still produce blocks."""

    node: str
    network: str
    files: int
    size_bytes: int
    kept_apart: tuple[str, ...]
    has_validator: bool


def write_backup(home: Path, target: Path) -> Backup:
    """Write a backup of a node to a new file with mode 0600. The file contains the node's private keys.

    It never replaces a file, and never leaves a partial one.

    Args:
        home: The node's Quorate home directory.
        target: The path of the file, which must not exist.
    """
    return write_backup_with(home, target, ())


def write_backup_with(home: Path, target: Path, further: tuple[str, ...]) -> Backup:
    """Write a backup that also includes the files `further`, whose paths are relative to `home`."""
    require_local(target, "file")
    load_genesis(home)
    roles, tools = _load_roles(home), backup_tools()
    if "validator" not in roles and not (home / STORE).exists():
        raise WorldError(
            f"{home / STORE} is missing", field="store", fix="run quorate node start, then run the backup again"
        )
    if os.path.lexists(target):
        raise InvalidField(f"{target} already exists", field="file", fix="choose a file name that is not in use")
    try:
        with (
            tempfile.TemporaryDirectory(prefix=".backup-", dir=target.parent) as folder,
            open_private_replacement(target, draft=Path(folder, "backup")) as out,
        ):
            usual = _collect_files(home, Path(folder, "copy"), has_ledger="validator" in roles)
            files = tools.write_archive(out, chain(usual, ((name, home / name) for name in further)))
    except OSError as error:
        raise world_error(error, target, "writing") from None
    return _describe_backup(home, files, target)


def _collect_files(home: Path, copy: Path, *, has_ledger: bool) -> Iterator[tuple[str, Path]]:
    """Yield the archive name and source path of each file. The path `copy` is reused for every generated file.

    The order keeps the backup consistent while processes write. An agent's anchors (the ledger's timestamps of its log)
    refer to entries in its store, these to jobs in the node's store, and rows to blobs and keys written before them.
    """
    copy.write_bytes(format_of(home).text())
    yield FORMAT_FILE, copy
    yield from ((name, home / name) for name in kept_files(home, f"{AGENTS}/") if _ANCHOR.fullmatch(name))
    for name in sorted(name for name in kept_files(home) if is_database(home, name)):
        if not (name == STORE and has_ledger):
            backup_tools().copy_store(home / name, copy)
            if name == STORE:
                asyncio.run(_mark_as_backup(copy))
            yield name, copy
    for name in kept_files(home):
        if name == NODE_KEY:  # stored unsealed, because a backup must work without this machine's TPM
            copy.write_bytes(read_secret(home / name))
            yield name, copy
        elif not (name == FORMAT_FILE or _ANCHOR.fullmatch(name) or is_database(home, name)):
            yield name, home / name


def _load_roles(home: Path) -> tuple[str, ...]:
    """Return the roles of the `node` process. Raise PolicyRefused if it cannot be restored safely from a backup."""
    roles = load_config(home / CONFIG).roles
    if is_local(str(home)):
        fix = "run quorate localnet down, then move the whole QUORATE_HOME directory"
        raise PolicyRefused("a local network cannot be backed up with this command", field="node", fix=fix)
    if not _NEEDED_BY.keys() >= set(roles) or ("validator" in roles and set(roles) - {"validator", "authority"}):
        why = (
            f"a node with the roles {'+'.join(roles)} cannot be backed up, because it would sign twice after "
            "restoring an older ledger"
        )
        raise PolicyRefused(why, field="roles", fix="run the ledger in a separate process")
    return roles


def kept_apart(home: Path) -> tuple[str, ...]:
    """Return the names of the files that a restore of this node needs but that backups omit."""
    if "authority" not in _load_roles(home):
        return ()
    has_sequencer = _is_founder(home) and not load_genesis(home).validators
    return ("authority.key", "sequencer") if has_sequencer else ("authority.key",)


def _is_founder(home: Path) -> bool:
    rule = load_genesis(home).joining
    return identity_under(home).node_id in (rule.authority, *rule.governors)


def _describe_backup(home: Path, files: int, file: Path) -> Backup:
    node, network = identity_under(home).node_id.hex(), load_genesis(home).name
    return Backup(node, network, files, file.stat().st_size, kept_apart(home), any(home.glob("*/consensus.key")))


async def _mark_as_backup(path: Path) -> None:
    store = backup_tools().open_store(path)
    try:
        await store.save(BACKUP_MARKS)
    finally:
        await store.close()


def restore_backup(home: Path, source: Path, listen: str | None = None, *, old_node_is_gone: bool = False) -> Backup:
    """Restore a node from a backup, without starting it. After an error, nothing is left behind.

    Args:
        home: The Quorate home directory to restore into. It must not contain a node.
        source: The path of the backup file.
        listen: The address on which the node listens. Default: the one in the backup.
        old_node_is_gone: Confirm that the original node no longer runs. It is used only if the network cannot determine
            that. Default: False.
    """
    require_local(home, "home")
    if not source.is_file():
        raise UnreadableFile(
            f"{source} is not a file", field="backup", fix="pass a file that quorate node backup wrote"
        )
    with staging_home(home, source) as (file, folder):
        _require_no_node(home)
        files = unpack_backup(file, folder)
        require_stopped(folder, is_promised=old_node_is_gone)
        _check_target_home(folder, home)
        _adapt_configs(folder, listen)
    return _describe_backup(home, files, source)


@contextlib.contextmanager
def staging_home(home: Path, source: Path) -> Iterator[tuple[IO[bytes], Path]]:
    """Yield the opened `source` and an empty directory, whose content moves into `home` if the block succeeds."""
    is_new = not home.exists()
    try:
        with (
            lock_home(home),
            source.open("rb") as file,
            tempfile.TemporaryDirectory(prefix=".restore-", dir=home) as name,
        ):
            yield file, Path(name)
            _move_in(Path(name), home)
    except OSError as error:
        raise world_error(error, source, "restoring") from None
    finally:
        if is_new:
            with contextlib.suppress(OSError):
                home.rmdir()


def unpack_backup(file: IO[bytes], folder: Path, names: re.Pattern[str] = KEPT) -> int:
    """Unpack a backup into `folder`, convert it to the current home format, and return the number of files. The format
    version is checked first, because a backup from a later release may contain different files."""
    if (text := _format_entry(file)) is not None:
        format_in(text, "the backup", "backup")
    if not names.fullmatch(SEQUENCER_KEY) and _is_recovery_file(file):
        fix = (
            "run quorate --home NEW network recover FILE --listen HOST:PORT on a member that keeps a copy of the ledger"
        )
        raise BadBackup("the file is a recovery file, and not the backup of a node", field="backup", fix=fix)
    files = backup_tools().read_archive(file, folder, names)
    _require_files(folder, _NEEDED)
    convert(folder)
    _check_startable(folder)
    return files


def _is_recovery_file(file: IO[bytes]) -> bool:
    """Return whether the archive holds the sequencer's key. Corruption is ignored here; `read_archive` reports it."""
    with contextlib.suppress(Exception), zipfile.ZipFile(file) as archive:
        return SEQUENCER_KEY in archive.namelist()
    return False


def _format_entry(file: IO[bytes]) -> bytes | None:
    """Return the content of the archive's format file, or None if it is missing or unreadable."""
    with contextlib.suppress(Exception), zipfile.ZipFile(file) as archive, archive.open(FORMAT_FILE) as entry:
        return entry.read(FORMAT_BYTES_MAX)
    return None


def lacks_of(source: Path) -> str:
    """Return a message that lists what this backup omits because an old release wrote it, or "" if it is complete."""
    with source.open("rb") as file:
        if _format_entry(file) is not None:
            return ""
    return (
        f"release {SECOND.release} wrote this backup, so it does not include agents (cases, log, key), "
        "policies.jsonl, credentials and their issuer's keys, witnesses, covers and client/contracts; copy them from "
        "the old home directory"
    )


def rehearse_restore(source: Path) -> None:
    """Unpack a backup into a temporary directory, to raise the errors that a restore would raise for it."""
    with source.open("rb") as file, tempfile.TemporaryDirectory(prefix=".restore-", dir=source.parent) as folder:
        unpack_backup(file, Path(folder))


def stage_restore(home: Path, source: Path) -> None:
    """Place the stores of a backup beside those of the running node, which switches to them at its next start. The
    node's keys and settings are not replaced, because they may be newer."""
    with source.open("rb") as file, tempfile.TemporaryDirectory(prefix=".restore-", dir=home) as name:
        folder = Path(name)
        unpack_backup(file, folder)
        if (identity_under(folder).node_id, load_genesis(folder)) != (identity_under(home).node_id, load_genesis(home)):
            raise bad_backup("the backup belongs to another node")
        _require_files(folder, (STORE,))
        stage(folder / "node", home / "node")


def _require_no_node(home: Path) -> None:
    if is_up(home) or any(os.path.lexists(home / name) for name in ("node", "client")):
        away = "its directories node and client" if (home / "authority.key").exists() else home
        fix = f"run quorate node stop, then move {away} away or choose another QUORATE_HOME"
        raise AlreadyJoined(
            f"{home} already contains a node, and a restore never overwrites one", field="QUORATE_HOME", fix=fix
        )


def _check_target_home(folder: Path, home: Path) -> None:
    """Raise unless `home` is a valid target for the backup in `folder`. For a governor, it must hold the files that
    backups omit. For any other node, it must not contain a network."""
    apart = kept_apart(folder)
    is_other = (home / GENESIS).exists() and load_genesis(home) != load_genesis(folder)
    if is_other or (not apart and any((home / name).exists() for name in (GENESIS, "authority.key"))):
        raise AlreadyJoined(
            f"{home} already holds the files of another node or network",
            field="QUORATE_HOME",
            fix="choose another QUORATE_HOME",
        )
    if "authority.key" in apart and not (home / "authority.key").exists():
        fix = f"put your own copy of authority.key into {home}" + (_OR_RECOVER if "sequencer" in apart else "")
        raise PolicyRefused(
            "backups do not include authority.key, and a node with an admission endpoint needs it",
            field="authority.key",
            fix=fix,
        )
    if "sequencer" in apart and not (home / "sequencer" / "store.db").exists():
        # An incomplete directory could start as a sequencer with an empty ledger, so it must be absent.
        if not (home / "sequencer").exists() and asyncio.run(_knows_other_validators(folder)):
            return
        fix = f"move the directory sequencer from the old disk into {home}; never use an older copy{_OR_RECOVER}"
        raise PolicyRefused(
            "backups do not include the sequencer's ledger, because restoring an older ledger would repeat payments",
            field="sequencer",
            fix=fix,
        )


async def _knows_other_validators(folder: Path) -> bool:
    """Return whether the backup in `folder` records a handover of the ledger to other validators."""
    store = backup_tools().open_store(folder / STORE)
    try:
        handovers = [decode(row, Handover) for _, row in store.scan(HANDOVER)]
    finally:
        await store.close()
    history = ValidatorHistory(load_genesis(folder), handovers)
    return not set(history.newest.accounts) <= set(history.of(0).accounts)


def _adapt_configs(folder: Path, listen: str | None) -> None:
    config = replace(load_config(folder / CONFIG), home=str(folder))  # the real home is set at the next start
    is_governor = "authority" in config.roles
    if listen is not None:
        if is_governor or not (config.listen or config.listen_is_chosen):
            why = (
                "the address cannot change, because members connect to this governor at its old address"
                if is_governor
                else "this node only makes outgoing connections, so it has no address to listen on"
            )
            raise InvalidField(why, field="listen", fix="omit --listen")
        engine = config.engine_listen and str(consecutive_addresses(listen, 2)[1])
        config = replace(config, listen=listen, listen_is_chosen=False, engine_listen=engine)
        save_config(config)
    fix = "give this machine the old node's address" if is_governor else "restore with --listen HOST:PORT"
    for address in () if config.listen_is_chosen else filter(None, (config.listen, config.engine_listen)):
        require_free(address, fix)
    for key in folder.glob("*/consensus.key"):
        validator = load_config(key.with_name("config.json"))
        save_config(replace(validator, home=str(folder), name=key.parent.name, engine_program=engine_for(key)))


def _check_startable(folder: Path) -> None:
    """Raise unless a node can start from these files."""
    try:
        identity_under(folder)
        genesis, config = load_genesis(folder), load_config(folder / CONFIG)
    except OtherVersion:
        raise
    except (UserError, PeerError) as error:
        raise bad_backup(f"the backup's {error.field} cannot be read") from None
    if config.name != "node":
        raise bad_backup("the backup's configuration refers to another directory")
    for role in _load_roles(folder):
        _require_files(folder, _NEEDED_BY[role])
    if "authority" in config.roles and genesis.validators and _is_founder(folder):
        _require_files(folder, tuple(f"validator/{name}" for name in (*_BASE_FILES, *_VALIDATOR_KEYS)))
    if (folder / STORE).exists():
        asyncio.run(_mark_as_backup(folder / STORE))  # this also checks the version of the store


def _require_files(folder: Path, names: tuple[str, ...]) -> None:
    for name in names:
        if not (folder / name).exists():
            raise bad_backup(f"the backup is missing {name}")


def _move_in(folder: Path, home: Path) -> None:
    """Move the restored files into `home`, undoing this on error. The genesis is last, as nothing starts without it."""
    with contextlib.ExitStack() as undo:
        for path in sorted(_missing(folder, home), key=lambda path: path == folder / GENESIS):
            target = home / path.relative_to(folder)
            undo.callback(path.rename(target).rename, path)
            sync_folder(target.parent)
        undo.pop_all()


def _missing(folder: Path, home: Path) -> Iterator[Path]:
    """Yield the restored paths to move into `home`. Existing files there are kept, because they may be newer."""
    for path in folder.iterdir():
        existing = home / path.name
        if not os.path.lexists(existing) or (path.name in _NETWORK_FILES and not (home / GENESIS).exists()):
            yield path
        elif path.is_dir() and path.name not in _NETWORK_FILES:
            yield from (inner for inner in path.iterdir() if not os.path.lexists(existing / inner.name))

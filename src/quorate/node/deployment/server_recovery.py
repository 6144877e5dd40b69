"""Writes a founder's recovery file, and rebuilds a lost *server*, the machine with the sequencer and the founder's
node, from that file and a member's copy of the ledger."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import tempfile
import time
from pathlib import Path
from typing import IO

import msgspec
from msgspec.structs import replace

from quorate.crypto.copy_sealing import CopyKey
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.errors import AlreadyJoined, BadBackup, PolicyRefused, ReplaceFix, UnreadableFile, WrongNetwork
from quorate.files.keys import read_secret
from quorate.files.private import replace_file
from quorate.home.config import CONSENT_S, CONTINUE_CONSENT, RECOVERY_WRITTEN, TcpListener, load_config, load_genesis
from quorate.model.nodes.addresses import parse_endpoint
from quorate.node.admission.endpoint_files import ROOTS, load_endpoints, save_endpoints
from quorate.node.deployment.backup import CONFIG, STORE, Backup, staging_home, unpack_backup, write_backup_with
from quorate.node.deployment.backup_files import KEPT
from quorate.node.deployment.configs import save_config
from quorate.node.deployment.control import has_deployment
from quorate.node.deployment.duplicate_check import identity_under, require_stopped
from quorate.node.deployment.new_network import Founding, plan_founder_configs
from quorate.node.ledger_copies.format import Mark, rebuild_store
from quorate.node.peers.membership import CHANGE
from quorate.node.peers.quorum_reads import HANDOVER
from quorate.node.wiring import backup_tools
from quorate.ports import Row

_SERVER_FILES = ("authority.key", "sequencer/identity.key", "sequencer/tls.key", "sequencer/config.json")
_NAMES = re.compile("|".join((*map(re.escape, _SERVER_FILES), KEPT.pattern)), re.DOTALL)
_ADDRESSES = "addresses.json"


def write_recovery_file(home: Path, target: Path) -> Backup:
    """Write a backup of the founder's node that also has the keys of the authority and of the sequencer."""
    _require_sequencer(home)
    for name in _SERVER_FILES:
        if not (home / name).is_file():
            raise UnreadableFile(f"{home / name} is missing", field="QUORATE_HOME", fix="put your copy of it there")
    made = write_backup_with(home, target, _SERVER_FILES)
    replace_file(home / "sequencer" / RECOVERY_WRITTEN, b"")
    return made


def consent_to_continue(home: Path) -> None:
    """Let the sequencer stop waiting for the members with ledger copies. Raise PolicyRefused if it is not waiting."""
    _require_sequencer(home)
    path = home / "sequencer" / CONTINUE_CONSENT
    replace_file(path, b"")
    deadline = time.monotonic() + CONSENT_S
    while path.exists() and time.monotonic() < deadline:
        time.sleep(0.05)
    with contextlib.suppress(FileNotFoundError):
        path.unlink()
        raise PolicyRefused("the sequencer is not waiting for a member", field="ledger", fix="see quorate node status")


def _require_sequencer(home: Path) -> None:
    load_genesis(home)
    path = home / "sequencer" / "config.json"
    if not path.exists() or "sequencer" not in load_config(path).roles:
        fix = "run this command on the network's server; a network with validators does not need it"
        raise PolicyRefused("this machine does not run a sequencer", field="QUORATE_HOME", fix=fix)


def recover_server(home: Path, source: Path, member: Path, listen: str, public_host: str = "") -> Mark:
    """Create a stopped server in `home` from the recovery file `source` and the ledger copy in the home `member`.
    Return the position that the copy had reached. After an error, nothing is left behind."""
    if not source.is_file():
        fix = "pass a file that quorate network recovery-file wrote"
        raise UnreadableFile(f"{source} is not a file", field="file", fix=fix)
    genesis = load_genesis(member)
    with staging_home(home, source) as (file, folder):
        if has_deployment(home) or any((home / one).exists() for one in ("client", "sequencer")):
            fix = "choose a new directory for the server with --home"
            raise AlreadyJoined(f"{home} already contains a node", field="QUORATE_HOME", fix=fix)
        _unpack_recovery_file(file, folder)
        if load_genesis(folder) != genesis:
            fix = "pass the home directory of a member of the lost network"
            raise WrongNetwork(f"{member} belongs to another network than the file", field="copy", fix=fix)
        _copy_contacts(folder, member)
        require_stopped(folder, is_promised=True)
        _set_addresses(folder, listen, public_host)
        mark = asyncio.run(_rebuild_ledger(folder, member))
        replace_file(folder / "sequencer" / RECOVERY_WRITTEN, b"")
    return mark


def _unpack_recovery_file(file: IO[bytes], folder: Path) -> None:
    # The default fix asks for a backup, which this command would refuse.
    with ReplaceFix(BadBackup, fix="pass a complete file that quorate network recovery-file wrote"):
        unpack_backup(file, folder, _NAMES)
    if not all((folder / one).exists() for one in _SERVER_FILES):
        fix = (
            "pass a file that quorate network recovery-file wrote on the server; without one, quorate node restore "
            "takes the server's backup together with authority.key and the directory sequencer from the old disk; if "
            "those are lost too, start a new network with quorate network create"
        )
        raise BadBackup("the file is the backup of a node, and not a recovery file", field="backup", fix=fix)


def _copy_contacts(folder: Path, member: Path) -> None:
    """Copy the member's known addresses and authorities to the server, because the recovery file may be years old."""
    saved = load_endpoints(member / "node")
    own = (
        next((one for one in saved.governors if one.account == identity_under(folder).node_id), None) if saved else None
    )
    if own and own.authority_pem not in (b"", (folder / "authority.pem").read_bytes()):
        fix = "use a recovery file that was written after that"
        raise PolicyRefused("the authority's key was replaced after this file was written", field="file", fix=fix)
    if own and own.address:  # an earlier recovery may have moved the server, so look for it there
        save_config(replace(load_config(folder / CONFIG), desk=own.address, home=str(folder)))
    addresses: dict[str, str] = {}
    with contextlib.suppress(FileNotFoundError, msgspec.MsgspecError):  # they are only hints
        addresses = msgspec.json.decode((member / "node" / _ADDRESSES).read_bytes(), type=dict[str, str])
    if listen := load_config(member / CONFIG).listen:
        address = parse_endpoint(listen, "listen")
        host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(address.host, address.host)
        addresses[identity_under(member).node_id.hex()] = str(address._replace(host=host))
    for process in (folder / "node", folder / "sequencer"):
        replace_file(process / _ADDRESSES, msgspec.json.encode(addresses))
        if saved:
            save_endpoints(process, saved)
        if (member / "node" / ROOTS).exists():
            shutil.copy(member / "node" / ROOTS, process / ROOTS)


def _set_addresses(folder: Path, listen: str, public_host: str) -> None:
    """Set the processes' new addresses. Disable the API's TCP listener, which used the old machine's address."""
    for new in plan_founder_configs(folder, listen, public_host, Founding())[1]:
        moved = {name: getattr(new, name) for name in ("home", "name", "listen", "connect", "desk", "desk_listen")}
        save_config(replace(load_config(new.folder / "config.json"), door=TcpListener(), **moved))


async def _rebuild_ledger(folder: Path, member: Path) -> Mark:
    tools = backup_tools()
    identity = Identity.from_bytes(read_secret(folder / "sequencer" / "identity.key"))
    key = CopyKey(identity, value_digest(load_genesis(folder)), os.urandom)
    async with contextlib.AsyncExitStack() as stack:
        copy = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)), "store.db")
        tools.copy_store(member / STORE, copy)  # the member keeps running
        source = tools.open_store(copy)
        stack.push_async_callback(source.close)
        target = tools.open_store(folder / "sequencer" / "store.db")
        stack.push_async_callback(target.close)
        mark = await rebuild_store(source, identity_under(member).node_id, key, target, time.time_ns() // 1_000_000)
        if any(source.scan(HANDOVER, limit=1)) or any(target.scan(HANDOVER, limit=1)):
            fix = "restore the machine with quorate node restore"
            raise PolicyRefused("the sequencer has handed this ledger over to validators", field="ledger", fix=fix)
        # The paused ledger sends no updates, so copy its membership changes to let newer members reconnect.
        own = tools.open_store(folder / STORE)
        stack.push_async_callback(own.close)
        await own.save([Row(CHANGE, number, event) for number, event in target.scan(CHANGE)])
    return mark

"""Prepares a sequencer's machine to become the first validator (docs/adr/ledger.md). Its *engine* is CometBFT."""

from __future__ import annotations

from pathlib import Path

from msgspec.structs import replace

from quorate.errors import InvalidField, PolicyRefused
from quorate.files.operating_system import sync_folder
from quorate.files.private import replace_file
from quorate.home.config import HANDOVER_CONSENT, NodeConfig, load_config, load_genesis
from quorate.home.paths import is_local
from quorate.model.nodes.addresses import parse_endpoint
from quorate.node.deployment.configs import save_config
from quorate.node.deployment.control import disk_errors, lock_home
from quorate.node.deployment.validator_keys import engine_for, make_validator_keys
from quorate.node.listen_addresses import consecutive_addresses, require_free


def prepare_handover(home: Path, listen: str) -> None:
    """Check CometBFT and its port, create the validator's keys, and save its settings. This is idempotent, and the
    handover still needs `save_consent`. On a machine without the sequencer, do nothing.

    `listen` is CometBFT's address. The default is the saved address, or else the sequencer's port plus two.
    """
    load_genesis(home)
    if is_local(str(home)):
        fix = "create a network for several machines with quorate network create"
        raise PolicyRefused("a local network cannot change to validators", field="ledger", fix=fix)
    path = home / "sequencer" / "config.json"
    if not path.exists():
        if listen:
            raise InvalidField("this machine does not run the sequencer", field="listen", fix="omit --listen")
        return
    with lock_home(home), disk_errors(home):
        config = replace(load_config(path), home=str(home))
        program = engine_for(None)
        address = str(parse_endpoint(listen, "listen")) if listen else config.engine_listen
        if config.one_port:  # the sequencer listens on loopback, which other validators cannot reach
            address = address or str(consecutive_addresses(config.desk_listen or config.desk, 4)[3])
        address = address or str(consecutive_addresses(config.listen, 3)[2])
        require_free(address, "choose another address with --listen")
        if not config.engine_listen:
            make_validator_keys(config.folder, None, founds=True)
        save_config(replace(config, engine_listen=address, engine_program=program))


def save_consent(home: Path) -> None:
    """Let the prepared sequencer under `home` hand over as soon as enough governors have approved."""
    with disk_errors(home):
        replace_file(home / "sequencer" / HANDOVER_CONSENT, b"")


def withdraw_consent(home: Path) -> bool:
    """Remove the consent, which prevents a handover that has not happened yet. Return whether it existed."""
    path = home / "sequencer" / HANDOVER_CONSENT
    if not path.exists():
        return False
    with disk_errors(home):
        path.unlink(missing_ok=True)
        sync_folder(path.parent)
    return True


def record_handover(config: NodeConfig) -> None:
    """Give a former sequencer the role of a validator, so that it never starts as a sequencer if it loses its store."""
    save_config(replace(config, roles=tuple("validator" if role == "sequencer" else role for role in config.roles)))

"""Writes the configuration of each process of a local network, at each start."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.errors import (
    InvalidField,
    NetworkRunning,
    PortTaken,
)
from quorate.node.config import NodeConfig, load_config
from quorate.node.roles.provider.memory import slots_for_each

KEEP_DAYS_MAX = 36_500


class Switches(NamedTuple):
    """What a start may change. None leaves a setting as it was. Each process keeps everything for at least
    `keep_days`."""

    wire_log: bool = False
    keep_days: int | None = None
    containers: bool | None = None


AS_BEFORE = Switches()


def checked_switches(home: Path, asked: Switches, *, was_up: bool) -> Switches:
    """Raises NetworkRunning if the network is up with other settings."""
    if was_up and asked.containers is not None:
        configs = (load_config(home / name / "config.json") for name in process_names(home))
        if any(config.containers != asked.containers for config in configs if "provider" in config.roles):
            state, option = ("without", "--containers") if asked.containers else ("with", "--no-containers")
            fix = f"quorate localnet down, then quorate localnet up {option}"
            raise NetworkRunning(f"the network under {home} is up {state} them", field="containers", fix=fix)
    return asked._replace(keep_days=_keep_days(home, asked.keep_days, was_up=was_up))


def _keep_days(home: Path, asked: int | None, *, was_up: bool) -> int:
    """The days that were asked for, or else those of the last start: a forgotten option must not remove anything."""
    if asked is not None and not 0 <= asked <= KEEP_DAYS_MAX:
        limit = f"0 to {KEEP_DAYS_MAX} days"
        raise InvalidField(str(asked), field="keep", limit=limit, fix="choose a number in this range")
    if asked is not None and not was_up:
        return asked
    path = home / "node" / "config.json"
    before = load_config(path).keep_days if path.exists() else 0
    if asked not in (None, before):
        raise NetworkRunning(
            f"the network under {home} is up with --keep {before}, not {asked}",
            field="keep",
            fix=f"quorate localnet down, then quorate localnet up --keep {asked}",
        )
    return before


def process_names(home: Path) -> list[str]:
    providers = sorted((path.name for path in home.glob("provider-*")), key=lambda name: int(name.split("-")[1]))
    return ["sequencer", "node", *providers]


def configure(home: Path, switches: Switches) -> list[NodeConfig]:
    """Gives each process new ports. Its roles, prices and other settings stay as its operator left them."""
    names = process_names(home)
    changed = {name: value for name, value in switches._asdict().items() if value is not None}
    ports = _free_ports(len(names))
    endpoints = tuple(f"127.0.0.1:{port}" for port in ports)
    configs, slots = [], slots_for_each(len(names) - 2)
    for name, endpoint in zip(names, endpoints, strict=True):
        path = home / name / "config.json"
        config = msgspec.structs.replace(
            load_config(path) if path.exists() else _first_config(name, slots),
            name=name,
            home=str(home),
            listen=endpoint,
            connect=tuple(other for other in endpoints if other != endpoint),
            providers_here=len(names) - 2,
            **changed,
        )
        fresh = home / name / "config.json.new"  # the next start reads it, so never leave half a file
        fresh.write_bytes(msgspec.json.encode(config))
        fresh.replace(path)
        configs.append(config)
    return configs


def _first_config(name: str, slots: int) -> NodeConfig:
    role = "sequencer" if name == "sequencer" else "requester" if name == "node" else "provider"
    return NodeConfig(roles=(role,), name=name, home="", listen="", connect=(), slots=slots)


def _free_ports(count: int) -> list[int]:
    """Different free ports on 127.0.0.1. All are kept open until the last one is found."""
    held = []
    try:
        for _ in range(count):
            probe = socket.socket()
            probe.bind(("127.0.0.1", 0))
            held.append(probe)
        return [probe.getsockname()[1] for probe in held]
    except OSError as fault:
        raise PortTaken(
            f"no free port on 127.0.0.1: {fault.strerror}", field="port", fix="close some programs"
        ) from None
    finally:
        for probe in held:
            probe.close()

"""The systemd unit of a deployment (systemd.service(5), systemd.exec(5))."""

from __future__ import annotations

import os
import re
import socket
import sys
from pathlib import Path

from quorate.errors import InvalidField
from quorate.execute.runtimes.store import RuntimeStore

SYSTEM_UNITS = Path("/etc/systemd/system")
UNIT = """\
# Written by quorate node install.
[Unit]
Description=Quorate node
Wants=network-online.target
After=network-online.target
ConditionPathExists={genesis}
{host}
[Service]
Type=exec
{user}Environment={home} {runtimes}
ExecStart={python} -m quorate node start --foreground
Restart=on-failure
RestartSec=5
# 62: the node was already started by hand.
RestartPreventExitStatus=62
# The node stops its workers itself. A worker that runs out of memory must not end the node.
KillMode=mixed
OOMPolicy=continue
# Each container and each native script gets a control group of its own.
Delegate=memory pids
Environment=QUORATE_CGROUP=delegated
UMask=0077
NoNewPrivileges=yes
RestrictRealtime=yes
SystemCallArchitectures=native
# Do not add MemoryDenyWriteExecute: guests are compiled to machine code.
# Do not add LockPersonality or RestrictNamespaces: native scripts need fixed addresses and namespaces.
# A SystemCallFilter must allow seccomp and landlock_*, with which workers jail themselves.

[Install]
WantedBy={target}
"""
_VARYING_LINES = re.compile(
    r'(?m)^(ExecStart=".*" -m quorate node start --foreground|ConditionPathExists=.*/network\.cbor'
    r"|ConditionHost=.*|# 62: .*|RestartPreventExitStatus=62)\n"
)
"""The lines in which the units of two installations or releases differ."""


def unit_folder() -> Path:
    """Return the directory for this user's systemd units. For root, that is the directory of system units."""
    return SYSTEM_UNITS if os.geteuid() == 0 else user_unit_folder()


def user_unit_folder() -> Path:
    """Return the directory from which the user's own systemd loads units."""
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config") / "systemd" / "user"


def unit_text(home: Path, *, system: bool) -> str:
    """Return a unit that runs the node as the calling user, with the same Python and the same runtimes. A user unit
    starts only on this host, because other machines may share the user's directory of units."""
    if home.stat().st_uid != os.geteuid():
        fix = "run this as the directory's owner: quorate node install --system --to quorate.service"
        raise InvalidField(f"{home} belongs to another user", field="QUORATE_HOME", fix=fix)
    return UNIT.format(
        user=f"User={os.geteuid()}\n" if system else "",
        host="" if system else f"ConditionHost={_build_host_pattern()}\n",
        home=_quoted(f"QUORATE_HOME={home}"),
        genesis=str(home / "network.cbor").replace("%", "%%"),
        runtimes=_quoted(f"QUORATE_RUNTIMES={RuntimeStore().folder}"),
        python=_quoted(sys.executable),
        target="multi-user.target" if system else "default.target",
    )


def is_unit_of(text: str, home: Path) -> bool:
    """Return whether the unit `text` runs the node under `home` on this host."""
    return _quoted(f"QUORATE_HOME={home}") in text and not _is_for_another_host(text)


def is_generated_like(existing: str, text: str) -> bool:
    """Return whether the unit `text` can replace `existing` without discarding an edit, or another host's unit."""
    if _is_for_another_host(existing):
        return False
    return (
        _VARYING_LINES.sub("", existing) == _VARYING_LINES.sub("", text) and _VARYING_LINES.search(existing) is not None
    )


def _build_host_pattern() -> str:
    """Return this host's name for ConditionHost, which takes a shell pattern and ignores case. The machine id is
    unsuitable, because machines that were cloned from one image often share it."""
    return re.sub(r"[^a-z0-9._-]", "?", socket.gethostname().lower())


def _is_for_another_host(text: str) -> bool:
    patterns = re.findall(r"(?m)^ConditionHost=([\w.?-]+)$", text)
    return any(pattern.lower() != _build_host_pattern() for pattern in patterns)


def _quoted(word: str) -> str:
    if not word.isprintable():
        raise InvalidField(
            f"the path {word!a} cannot be written into a systemd unit",
            field="path",
            fix="choose a path without control characters",
        )
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    return f'"{escaped}"'

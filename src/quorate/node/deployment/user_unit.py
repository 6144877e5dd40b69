"""Enables the unit of a node in the user's own systemd, and starts the node through it. Nothing here needs root."""

from __future__ import annotations

import contextlib
import hashlib
import os
import pwd
import shlex
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Literal, NamedTuple

from quorate.errors import QuorateError
from quorate.files.replacement import open_replacement
from quorate.home.paths import default_home_path
from quorate.node.deployment import control
from quorate.node.deployment.saved_environment import save_environment
from quorate.node.deployment.systemd_unit import (
    SYSTEM_UNITS,
    is_generated_like,
    is_unit_of,
    unit_text,
    user_unit_folder,
)

COMMAND_S = 30.0  # the timeout of one external command
START_S = 60.0
POLL_S = 0.2


class UnitReport(NamedTuple):
    """The result of enabling a unit. `needs_linger` means enabled, but running only while the user is logged in.
    `detail` explains any state other than `enabled`, or why an enabled unit is not yet running the node. `settings` are
    the names of the saved environment variables."""

    state: Literal["enabled", "needs_linger", "unavailable", "failed", "skipped"]
    name: str = ""
    path: str = ""
    detail: str = ""
    fix: str = ""
    settings: tuple[str, ...] = ()

    @property
    def starts_at_boot(self) -> bool:
        return self.state == "enabled"


def enable_user_unit(home: Path, *, start: bool, before_stop: Callable[[Path], None] = lambda _: None) -> UnitReport:
    """Write and enable a user unit for the node under `home`. This is idempotent, and returns errors in the report.

    With `start`, a unit that starts at boot also runs the node now. A running node without jobs in progress is
    restarted for that, after a call of `before_stop`. In every other state the caller must start the node, because
    systemd would stop it at the end of the login session.
    """
    try:
        return _enable(home, before_stop, start=start)
    except (QuorateError, OSError) as error:
        return UnitReport("failed", detail=str(error), fix="correct this, and run quorate node join --unit")


def _enable(home: Path, before_stop: Callable[[Path], None], *, start: bool) -> UnitReport:
    settings = tuple(save_environment(home))
    if system_unit := _find_unit(SYSTEM_UNITS, home):
        detail = "a system unit exists for this node, so no user unit was added"
        return UnitReport("skipped", system_unit.name, str(system_unit), detail, settings=settings)
    # Lingering also starts the user's systemd, which a session without PAM does not have.
    lingers = _has_linger() or (not _run("loginctl", "--no-ask-password", "enable-linger", _uid())[0] and _has_linger())
    if cause := _systemctl("show-environment"):
        fix = f"if this machine has systemd, an administrator runs {_linger_command()}; then quorate node join --unit"
        return UnitReport("unavailable", detail=f"no systemd runs for you ({cause})", fix=fix, settings=settings)
    path = _write_unit(home)
    report = UnitReport("enabled", path.name, str(path), settings=settings)
    cause = _systemctl("daemon-reload") or _systemctl("enable", path.name)
    if not cause and not lingers:
        detail = "the unit is enabled, but starts only when you log in, because you may not enable lingering"
        return report._replace(state="needs_linger", detail=detail, fix=_linger_command())
    if not cause and start and control.is_up(home) and _systemctl("is-active", path.name):
        if control.has_open_jobs(home):
            detail = "the node has jobs in progress, so it keeps running without systemd for now"
            return report._replace(detail=detail, fix="run quorate node join --unit again when they have ended")
        before_stop(home)
        control.down(home)
    if not cause and start and (cause := _start_unit(home, path.name)):
        _systemctl("disable", "--now", path.name)  # its retries would compete with the node that the caller starts
    if cause:
        fix = f"see journalctl --user --unit {path.name}, then run quorate node join --unit"
        return report._replace(state="failed", detail=cause, fix=fix)
    return report


def _find_unit(directory: Path, home: Path) -> Path | None:
    for path in sorted(directory.glob("*quorate*.service")):
        with contextlib.suppress(OSError):
            if is_unit_of(path.read_text(errors="replace"), home):
                return path
    return None


def _write_unit(home: Path) -> Path:
    """Write the unit for `home` and return its path. Never replace an edited unit, or one of another home or host."""
    directory = user_unit_folder()
    text = unit_text(home, system=False)
    path = _find_unit(directory, home)
    if path and not is_generated_like(path.read_text(errors="replace"), text):
        return path
    if path is None:
        path = directory / "quorate.service"
        if home != Path(default_home_path()) or path.exists():
            place = os.fsencode(f"{socket.gethostname()}:{home}")  # hosts that share the units may use the same path
            path = directory / f"quorate-{hashlib.sha256(place).hexdigest()[:8]}.service"
    directory.mkdir(parents=True, exist_ok=True)
    with open_replacement(path, sync=None) as file:
        file.write(text.encode())
    return path


def _start_unit(home: Path, name: str) -> str:
    """Have systemd run the node. Return why that failed, or an empty string."""
    if cause := _systemctl("start", name):
        return cause
    deadline = time.monotonic() + START_S
    while not control.is_up(home):
        if _systemctl("is-active", name):
            return "the unit exited before the node had started"
        if time.monotonic() > deadline:
            return f"timed out after {START_S:.0f} s waiting for the unit to start the node"
        time.sleep(POLL_S)
    return ""


def _has_linger() -> bool:
    return _run("loginctl", "show-user", _uid(), "--property=Linger") == (0, "Linger=yes")


def _linger_command() -> str:
    user = _uid()
    with contextlib.suppress(KeyError):
        user = pwd.getpwuid(os.geteuid()).pw_name
    return f"sudo loginctl enable-linger {shlex.quote(user)}"


def _uid() -> str:
    return str(os.geteuid())


def _systemctl(*arguments: str) -> str:
    """Run a command of the user's systemd. Return why it failed, or an empty string."""
    code, line = _run("systemctl", "--user", *arguments)
    return f"systemctl --user {arguments[0]}: {line or f'exit code {code}'}" if code else ""


def _run(*command: str) -> tuple[int, str]:
    """Run a command. Return its exit code and the last line of stdout or, if it failed, of stderr."""
    environment = {"XDG_RUNTIME_DIR": f"/run/user/{_uid()}", **os.environ}
    try:
        done = subprocess.run(
            command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, timeout=COMMAND_S, check=False
        )
    except OSError as error:
        return 1, str(error.strerror)
    except subprocess.TimeoutExpired:
        return 1, f"timed out after {COMMAND_S:.0f} s"
    output = done.stderr if done.returncode else done.stdout
    return done.returncode, output.decode(errors="replace").strip().rpartition("\n")[2][:200]

"""What `quorate doctor` reports on Windows, where a machine only sends jobs to the node of a team."""

from __future__ import annotations

import platform
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli.terminal import foreground, render
from quorate.crypto import ristretto
from quorate.files.operating_system import build_linux_error
from quorate.home.paths import is_of_tenant

if TYPE_CHECKING:
    from quorate.client.client import Client


class Finding(NamedTuple):
    """The state of one part. `error` is set if the part keeps this machine from sending jobs."""

    part: str
    state: str
    detail: str
    error: errors.QuorateError | None = None


def _check_libsodium() -> Finding:
    try:
        ristretto.library()
    except errors.UnsupportedMachine as error:
        return Finding("libsodium", "absent", error.message, error)
    return Finding("libsodium", "real", "loaded; private jobs need it")


def _check_node(home: Path) -> Finding:
    """Sign in at the team's node. That reads the keys, and so refuses those that other users could read."""

    async def ask(client: Client) -> None:
        await client.list(1)

    if not is_of_tenant(str(home)):
        return Finding("team", "absent", "not joined; quorate tenant join takes the invitation of a team")
    try:
        foreground.with_client(ask)
    except errors.QuorateError as error:
        return Finding("team", "absent", error.message, error)
    return Finding("team", "real", "its node responds, and accepts your keys, which are private")


def _examine_client(home: Path) -> list[Finding]:
    return [
        Finding("system", "untested", f"{platform.system()} {platform.release()}; tested only under Wine"),
        Finding("Python", "real", platform.python_version()),
        Finding("home", "real" if home.is_dir() else "absent", str(home)),
        _check_libsodium(),
        _check_node(home),
        Finding("running jobs", "absent", str(build_linux_error("a node or a run on this machine"))),
    ]


def report_client(home: Path, features: list[dict[str, Any]], *, as_json: bool) -> int:
    """Print the findings. Raise the error that a job would meet, or with `as_json` return its exit code."""
    findings = _examine_client(home)
    error = next((one.error for one in findings if one.error), None)
    if as_json:
        parts = {one.part: {"state": one.state, "detail": one.detail} for one in findings}
        render.say_json({"can_execute": False, "parts": parts, "features": features})
        return exit_code(error) if error else 0
    render.say_table(("part", "state", "detail"), [one[:3] for one in findings])
    if error:
        raise error
    return 0

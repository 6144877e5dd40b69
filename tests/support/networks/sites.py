"""Sites that stand for machines: each has a QUORATE_HOME of its own, and all talk over loopback."""

from __future__ import annotations

import contextlib
import json
import secrets
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.support.commands import quorate

from quorate import connect
from quorate.node.deployment import control

COMMAND_S = 240


def unused_address() -> str:
    """One of millions of loopback addresses, with a port below those that the kernel hands out."""
    return f"127.{'.'.join(str(1 + secrets.randbelow(250)) for _ in range(3))}:{20_000 + secrets.randbelow(9_000)}"


def answer(home: Path, *arguments: str) -> Any:
    """The JSON of a command that must succeed."""
    done = quorate(home, *arguments, "--json", timeout_s=COMMAND_S)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def invitation(founder: Path) -> str:
    with connect(founder) as client:
        return client.invite().line


@contextlib.contextmanager
def homes() -> Iterator[Path]:
    """A folder for sites, with a name that is short enough for sockets. All of them are stopped at the end."""
    folder = Path(tempfile.mkdtemp(prefix="q-", dir="/tmp"))
    try:
        yield folder
    finally:
        for genesis in (*folder.glob("*/network.cbor"), *folder.glob("*/*/network.cbor")):
            control.down(genesis.parent)
        shutil.rmtree(folder, ignore_errors=True)

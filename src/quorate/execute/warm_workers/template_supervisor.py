"""Runs one template (a process that loads a function, and forks its workers) in a jail of `sandbox/`. The template gets
this process's socket to the provider, and closing that socket stops both."""

from __future__ import annotations

import os

from quorate.errors import WorldError
from quorate.execute import frames
from quorate.execute.parent_channel import ToParent
from quorate.execute.sandbox import namespaces, scratch
from quorate.execute.sandbox.long_lived import LongLivedJail
from quorate.execute.sandbox.messages import RunCommand
from quorate.model.units import MIB

SCRATCH_BYTES = 64 * MIB
LAST_LINE_BYTES = 200


def _run(order: RunCommand) -> str:
    """Run the template until it exits, and return the last line of its log."""
    os.umask(0o022)
    namespaces.enter(0)
    scratch.fill(order.command, SCRATCH_BYTES)
    process = LongLivedJail(order.backend, order.command, os.dup(0)).process
    last_line = process.communicate()[1].strip().rpartition(b"\n")[2]
    return last_line[:LAST_LINE_BYTES].decode(errors="replace") or f"it ended with status {process.returncode}"


def main() -> None:
    parent = ToParent(RunCommand)
    try:
        reason = _run(parent.read())
    except (WorldError, OSError) as error:
        reason = str(error)
    parent.send(frames.Unfit(reason))


if __name__ == "__main__":
    main()

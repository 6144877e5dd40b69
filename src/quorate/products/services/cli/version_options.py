"""The options of `quorate serve` that hold for one version, on the network and on this machine."""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cyclopts import Group, Parameter

from quorate import errors
from quorate.cli import render
from quorate.client.typed_numbers import span_ms
from quorate.model.units import DAY_MS, MIB

if TYPE_CHECKING:
    from quorate.products.services.client.release_builder import PackOptions

OF_VERSION = Group("Of this version", sort_key=1)
EVERY_DAYS_MAX = 999_999


@Parameter(name="*", group=OF_VERSION)
@dataclass(frozen=True, kw_only=True)
class VersionOptions:
    """What makes the release, and how it takes over."""

    label: str = ""
    """Your name for this version, such as v1.2 or a commit. It is shown beside the number of the version."""
    migrate: str = ""
    """MODULE:FUNCTION or SCRIPT.py. It runs once, as this version takes over. If it fails, nothing changes."""
    edition: int | None = None
    """The rules for a Python app: 1, as in release 0.2.0, or 2 (default: those that the service has, or the newest)."""
    force: bool = False
    """Let it take over although its trial on a copy of the state has deleted rows or broken a page."""
    every: str = ""
    """Send the app a tick so often, such as 50ms or 5m. It is a POST to /_quorate/tick."""
    env: tuple[str, ...] = ()
    """NAME=value, or NAME for the value that it has here, which keeps a secret off the command line. Repeat it."""
    file: tuple[str, ...] = ()
    """A further file or folder for the app, also a hidden one. Repeat it."""
    public: tuple[str, ...] = ()
    """A path or pattern, such as 'examples/*.py', that visitors may read although it looks like source code or a
    secret. Repeat it."""
    memory_mib: int = 0
    """The most memory of one request (default: 128 for Python, else 64)."""
    state_mib: int = 0
    """The most that /state may hold (default: 64)."""
    fuel: int = 0
    """The most fuel of one request (default: 5e9)."""

    def packing(self) -> PackOptions:
        from quorate.products.services.client.release_builder import PackOptions

        for name in ("memory_mib", "state_mib", "fuel"):
            if getattr(self, name) < 0:
                raise errors.InvalidField("negative", field=name.replace("_", "-"), fix="leave it out")
        sizes = self.memory_mib * MIB, self.fuel, self.state_mib * MIB
        environment = tuple(map(_variable, self.env))
        return PackOptions(environment, *sizes, _every_ms(self.every), self.label, self.file, render.note)


def _every_ms(text: str) -> int:
    if not text:
        return 0
    every_ms = span_ms(text, "every")
    if not every_ms or every_ms.denominator != 1:
        fix = "write a span of whole milliseconds with its unit, such as 50ms, 1.5s or 5m"
        raise errors.InvalidField(ascii(text[:40]), field="every", fix=fix)
    if every_ms > EVERY_DAYS_MAX * DAY_MS:
        raise errors.InvalidField(ascii(text[:40]), field="every", limit=f"{EVERY_DAYS_MAX:,} days", fix="leave it out")
    return int(every_ms)


def _variable(text: str) -> str:
    if "=" not in text and text not in os.environ:
        raise errors.InvalidField(f"{text[:40]!a} is not set here", field="env", fix="export it, or write NAME=value")
    return text if "=" in text else f"{text}={os.environ[text]}"

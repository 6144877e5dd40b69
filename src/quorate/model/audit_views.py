"""What an agent says about its log."""

from __future__ import annotations

import msgspec


class LogView(msgspec.Struct, frozen=True):
    """`key` verifies the checkpoints. The ledger has dated the first `anchored` entries, the last of them at
    `anchored_ms`."""

    origin: str
    key: str
    owner: str
    network: str
    size: int
    root: str
    anchored: int
    anchored_ms: int

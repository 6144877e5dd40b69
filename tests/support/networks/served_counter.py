"""A service on a network of real processes, for the tests of other APIs."""

from __future__ import annotations

from pathlib import Path

from tests.support.fakes.apps import COUNTER
from tests.support.networks.sites import answer


def serve_counter(home: Path, folder: Path) -> Path:
    """The service `book` has money for two days, and has counted to 1. Returns the receipt of that message."""
    (app := folder / "count.wat").write_text(COUNTER)
    answer(home, "serve", str(app), "--name", "book", "--days", "2", "--spend-day", "100000")
    answer(home, "service", "send", "book", "first")
    answer(home, "service", "receipt", "book", "1", "--out", str(receipt := folder / "service.json"))
    return receipt

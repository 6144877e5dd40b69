"""What the plugin remembers between runs of Snakemake."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import threading
from pathlib import Path
from typing import Any

STATE_DIRECTORY = Path(".snakemake/quorate")


class Records:
    """JSON values by key. Each has a file of its own, because several Snakemakes may share a working directory."""

    def __init__(self, name: str) -> None:
        self._directory = STATE_DIRECTORY / name
        self._directory.mkdir(parents=True, exist_ok=True)
        self._lock = threading.Lock()
        self._values: dict[str, Any] = {}
        for path in self._directory.glob("*.json"):
            with contextlib.suppress(FileNotFoundError):
                self._values.update(json.loads(path.read_bytes()))

    def copy(self) -> dict[str, Any]:
        with self._lock:
            return dict(self._values)

    def get(self, key: str) -> Any:
        return self._values.get(key)

    def put(self, key: str, value: Any) -> None:
        """Store a value, so that it survives a kill or a loss of power."""
        partial = self._locate(key).with_suffix(".partial")
        with self._lock, partial.open("w") as file:
            json.dump({key: value}, file)
            file.flush()
            os.fsync(file.fileno())
            partial.replace(self._locate(key))
            self._values[key] = value

    def remove(self, key: str) -> None:
        with self._lock:
            self._locate(key).unlink(missing_ok=True)
            self._values.pop(key, None)

    def _locate(self, key: str) -> Path:
        return self._directory / f"{hashlib.sha256(os.fsencode(key)).hexdigest()[:32]}.json"

"""Gets a model's small files, such as its tokenizer, from disk or the Hugging Face hub, for checks before payment."""

from __future__ import annotations

import hashlib
import json
import threading
from pathlib import Path
from typing import Any

from cachetools import TTLCache, cached

from quorate.errors import QuorateError
from quorate.execute.functions.catalogue import CatalogueModel, PublishedFile, converted_folder, hub

KEPT_S = 600
"""How long results are cached, so that an unreachable hub delays only one request in this period."""


def find_file(model: CatalogueModel, path: str) -> Path | None:
    """Return a file with the hash that the catalogue lists for `path`, or None if it is unavailable.

    It is taken from the model's directory if the model was added locally, and otherwise from the hub.
    """
    file = next((file for file in model.files if file.path == path), None)
    return _find_checked(model, file) if file else None


def read_settings(model: CatalogueModel, path: str) -> dict[str, Any]:
    """Return the fields of one of the model's JSON files, or an empty dict if the file is unavailable."""
    found = find_file(model, path)
    return dict(json.loads(found.read_bytes())) if found else {}


@cached(TTLCache(64, KEPT_S), key=lambda model, file: file, lock=threading.Lock())
def _find_checked(model: CatalogueModel, file: PublishedFile) -> Path | None:
    for is_converted in (True, False):
        try:
            path = converted_folder(model) / file.path if is_converted else hub.download(model, file)
            if hashlib.sha256(path.read_bytes()).hexdigest() == file.sha256:
                return path
        except (QuorateError, OSError, ImportError):
            continue
    return None

"""Computes the build digest of a catalogue model. A buyer can do so too, without the model or the native runtime."""

from __future__ import annotations

from quorate.crypto.digests import digest
from quorate.execute.functions.catalogue import CatalogueModel, conversion_name
from quorate.execute.native.editions import FIRST_EDITION


def catalogue_build(model: CatalogueModel) -> bytes:
    """Return a digest that covers the publisher's files, the wheels, the model's code, and the runtime's edition."""
    entry = FIRST_EDITION.entry()
    return digest("function build", model.target.encode(), conversion_name(model).encode(), entry.encode())

"""Computes the *build* digest, which identifies the exact version of a model that providers sell. Buyers can too."""

from __future__ import annotations

from quorate.crypto.digests import digest
from quorate.execute.functions.catalogue import CatalogueModel, conversion_name
from quorate.execute.native.editions import FIRST_EDITION


def catalogue_build(model: CatalogueModel) -> bytes:
    """Return a digest of the model's files, wheels and code, and the runtime's edition. It needs no installed model."""
    entry = FIRST_EDITION.entry()
    return digest("function build", model.target.encode(), conversion_name(model).encode(), entry.encode())

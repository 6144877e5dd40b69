"""The build of a model of the catalogue. A buyer computes it too, without the model and without the native lane."""

from __future__ import annotations

from quorate.crypto.digests import digest
from quorate.execute.functions.catalogue import CatalogueModel, conversion_name
from quorate.execute.native.editions import FIRST_EDITION


def catalogue_build(model: CatalogueModel) -> bytes:
    """Covers the publisher's files, the wheels, the model's code, and the lane's root and pins."""
    entry = FIRST_EDITION.entry()
    return digest("function build", model.target.encode(), conversion_name(model).encode(), entry.encode())

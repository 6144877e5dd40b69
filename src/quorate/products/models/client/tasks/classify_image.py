"""Plans the classification of a photo as one job. Only scaled pixels are sent, without location or date."""

from __future__ import annotations

from quorate.execute.functions.catalogue import CatalogueModel
from quorate.files.saved_text import Saved
from quorate.products.models.client.tasks.plan import Piece, Plan
from quorate_models.arguments import Arguments

CLASSES = 1000


def plan(model: CatalogueModel, given: Saved, words: tuple[str, ...], piece_size: int | None) -> Plan:
    arguments = Arguments(words, {}, "top", "format")
    arguments.number("top", 5, 1, CLASSES)
    arguments.choice("format", "text", "json")
    from quorate.products.models.client.media.photo import square_ppm

    size = int(model.settings["size"])
    data = square_ppm(given, size, float(model.settings["crop_fraction"]), str(model.settings["interpolation"]))
    return Plan(model, f"a photo at {size} by {size} pixels", words, [Piece(lambda: data, 1)])

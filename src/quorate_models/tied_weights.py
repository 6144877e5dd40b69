"""Checks the weights of an added model before their conversion. It can only refuse, so it is part of no build."""

from __future__ import annotations

from pathlib import Path

import numpy as np

from quorate_models.shards import open_weights

COPIES = {
    "shared.weight": ("lm_head.weight", "encoder.embed_tokens.weight", "decoder.embed_tokens.weight"),
    "model.decoder.embed_tokens.weight": ("proj_out.weight",),
}
"""The embeddings of T5 and of Whisper, with the tensors in whose place their graphs use them."""


def check_tied_weights(source: Path) -> None:
    """Raise a ValueError if a tied tensor has values of its own, because transformers 5 would use those."""
    weights = open_weights(source)
    for name, copies in COPIES.items():
        if (table := weights.get(name)) is None:
            continue
        for copy in copies:
            if (own := weights.get(copy)) is not None and not np.array_equal(own, table):
                raise ValueError(f"tie_word_embeddings is true, but {copy} differs from {name}")

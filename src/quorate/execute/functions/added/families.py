"""The model architectures that operators can add."""

from __future__ import annotations

from quorate.execute.functions.added import bert, llama, resnet, t5, whisper
from quorate.execute.functions.added.family import Family

FAMILIES: tuple[Family, ...] = (
    bert.FAMILY,
    llama.FAMILY,
    resnet.FAMILY,
    t5.FAMILY,
    whisper.FAMILY,
)

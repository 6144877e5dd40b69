"""Detects files of model weights that a user passes in place of a program."""

from __future__ import annotations

import os
from contextlib import suppress

from quorate.errors import NotAModel


def refuse_weights(source: object, field: str) -> None:
    """Raise NotAModel if `source` is the bytes or the path of a safetensors or GGUF file, of any size."""
    head = bytes(source[:10]) if isinstance(source, bytes | bytearray) else b""
    if isinstance(source, os.PathLike) and os.path.isfile(source):  # a pipe can be read only once
        with suppress(OSError), open(source, "rb") as file:
            head = file.read(10)
    if head.startswith(b"GGUF"):
        fix = 'export the model to ONNX, or use one of the catalogue: quorate run chat "QUESTION"'
        raise NotAModel("a GGUF file contains weights for llama.cpp, which Quorate does not run", field=field, fix=fix)
    if head[4:] == b'\0\0\0\0{"':  # the high bytes of the header's length, and the start of its JSON
        fix = "export the model to ONNX, or use one of the catalogue: quorate function list, then quorate run NAME"
        raise NotAModel("a safetensors file contains only weights, and no graph to run", field=field, fix=fix)

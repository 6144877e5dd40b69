"""Turns text into the input of a model, with the package `tokenizers`. This happens at the client."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
import tokenizers

from quorate.errors import NotAModel, WrongTensor
from quorate.execute.models.signature import ModelPort

_FIELDS = {"input_ids": "ids", "attention_mask": "attention_mask", "token_type_ids": "type_ids"}
"""Maps usual input names to fields of a tokenizer's output. A model's only input gets the ids, whatever its name."""


class Tokens(NamedTuple):
    """The input arrays for a text, and whether the tokenizer has truncated the text."""

    arrays: dict[str, Any]
    is_cut: bool


class TextReader:
    """A tokenizer, built from the content of a tokenizer.json. Raises NotAModel if that is invalid."""

    def __init__(self, description: str) -> None:
        try:
            self._settings = tokenizers.Tokenizer.from_str(description)
            self.tokenizer = self._settings.compile()
        except Exception as error:  # the library raises no more specific type
            raise NotAModel(f"the tokenizer cannot be read: {str(error)[:200]}", field="tokenizer") from None

    def tokens(self, text: str, inputs: Sequence[ModelPort]) -> Tokens:
        """Return one row for each input, padded or truncated if the model has a fixed length. Raise WrongTensor."""
        fields = [_FIELDS.get(port.name, "ids" if len(inputs) == 1 else "") for port in inputs]
        if "ids" not in fields or not all(fields):
            limit = f"a model that takes {', '.join(_FIELDS)}"
            raise WrongTensor("this model takes no text", field="input", limit=limit, fix="pass a .npy or .npz file")
        try:
            encoding, is_cut = self._encoding(text, (inputs[0].shape or ("?",))[-1])
        except Exception as error:
            raise WrongTensor(f"the tokenizer fails on the input: {str(error)[:200]}", field="input") from None
        arrays = {}
        for port, field in zip(inputs, fields, strict=True):
            row = np.array(getattr(encoding, field)).astype(port.dtype)
            arrays[port.name] = row if port.shape and len(port.shape) == 1 else row[None]
        return Tokens(arrays, is_cut)

    def _encoding(self, text: str, length: int | str) -> tuple[Any, bool]:
        padding, truncation = None, self._settings.truncation
        if isinstance(length, int):
            own = self._settings.padding or tokenizers.Padding()
            padding = tokenizers.Padding(own.direction, own.pad_id, own.pad_type_id, own.pad_token, length)
            truncation = tokenizers.Truncation(max_length=length)
        encoding = self.tokenizer.encode(text, padding=padding, truncation=truncation)
        return encoding, len(self.tokenizer.encode(text, padding=None, truncation=None).ids) > len(encoding.ids)

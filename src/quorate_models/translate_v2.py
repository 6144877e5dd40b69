"""Translates with a T5 model whose tokenizer was saved with the padding or the truncation of its training."""

from __future__ import annotations

from quorate_models.translate import Translator


class TranslatorV2(Translator):
    def _encode(self, text: str) -> list[int]:
        return list(self._tokenizer.encode(text, padding=None, truncation=None).ids)

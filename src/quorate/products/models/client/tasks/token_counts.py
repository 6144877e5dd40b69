"""Rejects an input that has too many tokens for its model, before it is paid for.

Only the model's own tokenizer is used, so an input that fits is never rejected. Short inputs are not counted.
"""

from __future__ import annotations

import contextlib
import functools
import json
import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.execute.functions.catalogue import CatalogueModel
from quorate.products.models.client.published_files import find_file, read_settings
from quorate_models.arguments import text_of
from quorate_models.chat_request import read_request

if TYPE_CHECKING:
    from quorate.products.models.client.tasks.plan import Plan
    from quorate_models.chat_template import ChatTemplate

SHORT_TEXT_BYTES = 126
SHORT_REQUEST_BYTES = 1800
"""A token has at least one byte, so these sizes fit the smallest usual limits: 128 to embed, 2,048 tokens for chat."""


def require_fit(plan: Plan) -> None:
    """Raise a ValueError with cause and fix if the model would refuse the input for its length."""
    if plan.model.is_added:  # a provider's own template and tokenizer are third-party code, run only in a jail
        return
    with contextlib.suppress(ImportError):  # without the extra `models`, only the providers count
        if plan.model.task == "chat":
            _require_prompt_fit(plan)
        elif plan.model.task == "embed":
            _require_texts_fit(plan)


def _require_prompt_fit(plan: Plan) -> None:
    data = plan.pieces[0].read()
    if len(data) <= SHORT_REQUEST_BYTES or (template := _find_template(plan.model)) is None:
        return
    request = read_request(data, plan.arguments, {})
    count = len(template.encode(request.messages, request.start)) + len(request.written)
    limit = read_settings(plan.model, "config.json").get("max_position_embeddings")
    if limit and count >= limit:
        raise ValueError(
            f"the prompt has {count:,} tokens, and the context holds {limit:,} with the answer; fix: shorten it"
        )


def _find_template(model: CatalogueModel) -> ChatTemplate | None:
    """Return the model's chat template, or None if one of its files is unavailable."""
    from quorate_models.chat_template import ChatTemplate, save_template

    if (tokenizer := _find_tokenizer(model)) is None:
        return None
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        for file in model.files:
            if not file.path.endswith((".json", ".jinja")):
                continue
            if (found := find_file(model, file.path)) is None:
                return None
            shutil.copyfile(found, folder / file.path)
        save_template(folder, folder)
        return ChatTemplate(folder, tokenizer)


def _require_texts_fit(plan: Plan) -> None:
    words = [word.lower() for word in plan.arguments]
    if "truncate=yes" in words:
        return
    unit = "text" if "input=json" in words else "line"
    for piece in plan.pieces:
        data = piece.read()
        content = text_of(data, len(data))
        texts = json.loads(content) if unit == "text" else content.split("\n")
        long_texts = {place: text for place, text in enumerate(texts, 1) if len(text.encode()) > SHORT_TEXT_BYTES}
        if not long_texts:
            continue
        tokenizer = _find_tokenizer(plan.model)
        limit = tokenizer and read_settings(plan.model, "sentence_bert_config.json").get("max_seq_length")
        if not limit:
            return
        for place, text in long_texts.items():
            if (count := len(tokenizer.encode(text, padding=None, truncation=None).ids)) > limit:
                raise ValueError(
                    f"{unit} {piece.texts_before + place} has {count:,} tokens, and the model reads {limit}; "
                    "fix: split it, or give truncate=yes to embed only its start"
                )


def _find_tokenizer(model: CatalogueModel) -> Any:
    path = find_file(model, "tokenizer.json")
    return _load_tokenizer(path) if path else None


@functools.lru_cache(maxsize=4)
def _load_tokenizer(path: Path) -> Any:
    from quorate_models.sessions import open_tokenizer

    return open_tokenizer(path.parent)

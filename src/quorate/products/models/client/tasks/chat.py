"""Plans a chat request. A conversation is always one job."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping, Sequence
from typing import Any

from quorate.client.formatting.units import plural
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.products.models.client.tasks.plan import Piece, Plan
from quorate_models.arguments import Arguments
from quorate_models.chat_request import TOKENS_MAX, read_request
from quorate_models.grammar import require_grammar

Conversation = str | Sequence[Mapping[str, str]] | Mapping[str, Any]
"""A question, messages with `role` and `content`, or a whole request with `messages`."""
SCHEMA = "schema="
CHARACTERS_PER_UNIT = 8
"""A *unit* of work is one generated token. A prompt token has about four characters, and costs at most half a unit."""
DOUBLING_UNITS = 4000
"""The context length at which a token costs twice as much: each token takes longer the more tokens precede it."""


def plan(model: CatalogueModel, given: Conversation, words: tuple[str, ...], piece_size: int | None) -> Plan:
    """Plan the job. The arguments `system`, `stop` and `schema` are moved into the request."""
    arguments = Arguments(words, {}, "system", "stop", "schema", "seed", "temperature", "top_p", "max_tokens", "format")
    messages = [{"role": "user", "content": given}] if isinstance(given, str) else given
    fields: dict[str, Any] = dict(messages) if isinstance(messages, Mapping) else {"messages": list(messages)}
    if system := arguments.text("system"):
        fields["messages"] = [{"role": "system", "content": system}, *fields.get("messages", ())]
    if stop := arguments.text("stop"):
        fields["stop"] = [stop, *fields.get("stop", ())]
    if has_schema(words):
        if "schema" in fields:
            raise ValueError("the schema is given twice; fix: give it as an argument or in the request, not as both")
        fields["schema"] = _parse_schema(arguments.text("schema"))
    words = tuple(word for word in words if not word.startswith(("system=", "stop=", SCHEMA)))
    data = json.dumps(fields, ensure_ascii=False).encode()
    request = read_request(data, words, {})
    if request.schema:
        with contextlib.suppress(ImportError):  # without the extra `models`, only the providers compile it
            require_grammar(request.schema)
    count = sum(len(content.split()) for _, content in request.messages)
    if count > TOKENS_MAX:  # a word is at least one token
        raise ValueError(
            f"the prompt has {count:,} words, but the model's context holds only {TOKENS_MAX:,} tokens; fix: shorten "
            f"it to about {TOKENS_MAX // 2:,} words"
        )
    units = min(TOKENS_MAX, len(data) / CHARACTERS_PER_UNIT + request.max_tokens)
    units *= 1 + units / DOUBLING_UNITS
    summary = f"a prompt of {plural(count, 'word')}"
    return Plan(model, summary, words, [Piece(lambda: data, units)], new_argument="schema" if request.schema else "")


def has_schema(words: Sequence[str]) -> bool:
    return any(word.startswith(SCHEMA) for word in words)


def _parse_schema(text: str) -> Any:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        fix = "give a JSON Schema; for a pydantic class, that is its model_json_schema()"
        raise ValueError(f"the schema is not valid JSON; fix: {fix}") from None

"""POST /v1/embeddings."""

from __future__ import annotations

import asyncio
import base64
import struct
from typing import Any, Literal

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from quorate.errors import InvalidField
from quorate.products.models.client.choice import resolve_model
from quorate.products.models.client.openai_api.buyer import Buyer
from quorate.products.models.client.openai_api.parameters import from_json
from quorate.products.models.client.openai_api.responses import json_response
from quorate.products.models.client.published_files import read_settings

TEXTS_MAX = 2048
"""The same limit as in OpenAI's API."""

ENCODING = "cl100k_base"
"""The tokenizer of all OpenAI embedding models. LangChain also uses it for models that it does not recognize."""
SEND_TEXT = "send strings; in LangChain, pass check_embedding_ctx_length=False to OpenAIEmbeddings"


class EmbeddingParameters(msgspec.Struct):
    model: str
    input: str | list[Any]
    encoding_format: Literal["float", "base64"] = "float"
    dimensions: int | None = None
    truncate: bool = False


async def embed(buyer: Buyer, request: Request) -> Response:
    asked = from_json(await request.body(), EmbeddingParameters)
    texts = await _read_texts(asked.input)
    model = await buyer.choose_model("embed", asked.model)
    if asked.dimensions is not None and (entry := await asyncio.to_thread(resolve_model, model)):
        config = await asyncio.to_thread(read_settings, entry, "config.json")
        _require_dimensions(asked.dimensions, config.get("hidden_size"), model)
    truncate = "yes" if asked.truncate else None
    answer = await buyer.models.embed(texts, model=model, terms=buyer.make_terms(), truncate=truncate, format="json")
    output = answer.json()
    _require_dimensions(asked.dimensions, len(output["vectors"][0]), model)  # config.json may have been unavailable
    vectors = map(_in_base64, output["vectors"]) if asked.encoding_format == "base64" else output["vectors"]
    data = [{"object": "embedding", "index": index, "embedding": vector} for index, vector in enumerate(vectors)]
    usage = {"prompt_tokens": output["tokens"], "total_tokens": output["tokens"]}
    return json_response(answer, {"object": "list", "data": data, "usage": usage})


async def _read_texts(given: str | list[Any]) -> list[str]:
    rows: list[Any] = [given] if isinstance(given, str) or _is_token_ids(given) else given
    if len(rows) > TEXTS_MAX:
        raise InvalidField(
            f"the input has {len(rows):,} texts, which is too many",
            field="input",
            fix=f"send at most {TEXTS_MAX:,} at a time",
        )
    if rows and all(isinstance(row, str) for row in rows):
        return rows
    if rows and all(map(_is_token_ids, rows)):
        return await asyncio.to_thread(decode_texts, rows)
    raise InvalidField("the input is not a list of strings", field="input", fix="send one string or a list of strings")


def _is_token_ids(value: object) -> bool:
    return isinstance(value, list) and bool(value) and all(type(item) is int for item in value)


def _require_dimensions(asked: int | None, actual: int | None, model: str) -> None:
    if asked is not None and actual is not None and asked != actual:
        cause = f"the vectors of {model} have {actual} dimensions, not {asked}"
        raise InvalidField(cause, field="dimensions", fix="omit the parameter")


def _in_base64(vector: list[float]) -> str:
    return base64.b64encode(struct.pack(f"<{len(vector)}f", *vector)).decode()


def decode_texts(rows: list[list[int]]) -> list[str]:
    """Decode token ids, which LangChain sends instead of texts. It may block while tiktoken downloads a vocabulary."""
    encoding = _load_encoding()
    try:
        return [encoding.decode(row, errors="strict") for row in rows]
    except (KeyError, OverflowError, ValueError):
        raise InvalidField(f"the token ids are not a text in {ENCODING}", field="input", fix=SEND_TEXT) from None


def _load_encoding() -> Any:
    try:
        import tiktoken
    except ImportError:
        cause = "the input has token ids, and tiktoken is not installed to decode them"
        fix = f"install tiktoken beside Quorate, or {SEND_TEXT}"
        raise InvalidField(cause, field="input", fix=fix) from None
    try:
        return tiktoken.get_encoding(ENCODING)
    except (OSError, ValueError):
        cause = "the input has token ids, and tiktoken could not download the vocabulary to decode them"
        raise InvalidField(cause, field="input", fix=SEND_TEXT) from None

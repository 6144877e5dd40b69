"""Parses the parameters of a request. Each one is applied, has no effect, or is rejected with an error naming it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, TypeVar

import msgspec

from quorate.errors import InvalidField, NoSuchFunction
from quorate.execute.functions.added.names import names_one_model
from quorate.execute.functions.catalogue import catalogue, models_of

LABELS = ("user", "metadata", "safety_identifier", "prompt_cache_key", "prompt_cache_retention")
"""Parameters that only serve OpenAI's own records. They are accepted and ignored."""
NEUTRAL: dict[str, tuple[object, ...]] = {
    "n": (1,),
    "frequency_penalty": (0,),
    "presence_penalty": (0,),
    "logit_bias": ({},),
    "logprobs": (False,),
    "store": (False,),
    "tools": ([],),
    "tool_choice": ("none", "auto"),
    "modalities": (["text"],),
    "parallel_tool_calls": (False, True),
    "top_logprobs": (0,),
    "reasoning_effort": ("none",),
    "verbosity": ("medium",),
    "background": (False,),
    "truncation": ("disabled",),
    "include": ([], ["reasoning.encrypted_content"]),
    "service_tier": ("auto", "default"),
    "instructions": ("",),
    "temperature": ("0", "0.0"),
    "chunking_strategy": ("auto",),
    "timestamp_granularities[]": ("segment",),
}
"""The values that are accepted for unsupported parameters, because they request the default behaviour."""
OPENAI_MODEL = re.compile(r"(?:chat)?gpt-.*|o\d.*|whisper-1|tts-1.*|text-embedding-.*")
_Parameters = TypeVar("_Parameters", bound=msgspec.Struct)


def from_json(body: bytes, kind: type[_Parameters]) -> _Parameters:
    try:
        fields = msgspec.json.decode(body, type=dict[str, Any])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        raise InvalidField(
            "the request body is not a JSON object", field="body", fix="send the parameters as JSON in UTF-8"
        ) from None
    return from_fields(fields, kind)


def from_fields(fields: Mapping[str, Any], kind: type[_Parameters]) -> _Parameters:
    given = {name: value for name, value in fields.items() if value is not None}
    if given.get("tool_choice") == "none":  # no tool may be called
        given.pop("tools", None)
    for name, value in given.items():
        if name not in (*kind.__struct_fields__, *LABELS) and value not in NEUTRAL.get(name, ()):
            raise InvalidField("these models do not support this parameter", field=name[:60], fix="omit the parameter")
    try:
        return msgspec.convert(given, kind, strict=False)  # form fields are always strings
    except msgspec.ValidationError as error:
        cause, _, place = str(error).partition(" - at `$.")
        fix = "see docs/guides/models/openai.md for what is supported"
        raise InvalidField(cause[:200], field=place.rstrip("`") or "body", fix=fix) from None


def model_for(task: str, name: str) -> str:
    """Validate a model name and return it. An OpenAI model name maps to `task`, which selects the best model sold."""
    names = [task, *(model.name for model in models_of(task))]
    if name.lower() in names:
        return name.lower()
    if names_one_model(name) and name not in catalogue():
        return name
    if OPENAI_MODEL.fullmatch(name):
        return task
    cause = f"{name[:60]!r} is not a model for the task {task}"
    raise NoSuchFunction(cause, field="model", limit=", ".join(names), fix="choose one of the listed models")

"""POST /v1/chat/completions."""

from __future__ import annotations

import time
from contextlib import aclosing
from typing import Any, Literal

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from quorate.errors import InvalidField
from quorate.products.models.client.answers import Answer
from quorate.products.models.client.openai_api.buyer import Buyer
from quorate.products.models.client.openai_api.generation import (
    Generation,
    Message,
    NamedSchema,
    TokenCount,
    choose_schema,
)
from quorate.products.models.client.openai_api.parameters import from_json
from quorate.products.models.client.openai_api.responses import Events, json_response, origin, stream_response
from quorate_models.chat_request import TOKENS_DEFAULT


class StreamOptions(msgspec.Struct, forbid_unknown_fields=True):
    include_usage: bool = False
    include_obfuscation: Literal[False] = False


class ResponseFormat(msgspec.Struct, forbid_unknown_fields=True):
    type: Literal["text", "json_object", "json_schema"] = "text"
    json_schema: NamedSchema | None = None


class Function(msgspec.Struct):
    name: str
    parameters: dict[str, Any] = {}


class Tool(msgspec.Struct):
    type: Literal["function"]
    function: Function


class ChatParameters(msgspec.Struct):
    model: str
    messages: list[Message]
    max_tokens: TokenCount = TOKENS_DEFAULT
    max_completion_tokens: TokenCount | None = None
    seed: int | None = None
    temperature: float = 0.0
    top_p: float = 1.0
    stop: str | list[str] = []
    response_format: ResponseFormat = msgspec.field(default_factory=ResponseFormat)
    tools: list[Tool] = []
    tool_choice: Literal["none", "auto"] | Tool = "auto"
    stream: bool = False
    stream_options: StreamOptions = msgspec.field(default_factory=StreamOptions)


def _find_forced_function(asked: ChatParameters) -> Function | None:
    """Return the function that `tool_choice` names. LangChain asks some models for structured output in this way."""
    if isinstance(asked.tool_choice, str) and not asked.tools:
        return None
    name = None if isinstance(asked.tool_choice, str) else asked.tool_choice.function.name
    function = next((tool.function for tool in asked.tools if tool.function.name == name), None)
    if function is None or asked.stream or asked.response_format.type != "text":
        fix = "name one of the tools in tool_choice, and omit stream and response_format"
        raise InvalidField("these models can only fill in the arguments of one given tool", field="tools", fix=fix)
    return function


async def complete(buyer: Buyer, request: Request) -> Response:
    asked = from_json(await request.body(), ChatParameters)
    function = _find_forced_function(asked)
    schema = choose_schema(asked.response_format.type, asked.response_format.json_schema, "response_format")
    generation = Generation(
        buyer=buyer,
        model=asked.model,
        messages=asked.messages,
        max_tokens=asked.max_completion_tokens or asked.max_tokens,
        seed=asked.seed,
        temperature=asked.temperature,
        top_p=asked.top_p,
        schema={"type": "object"} | function.parameters if function else schema,
        stops=[asked.stop] if isinstance(asked.stop, str) else asked.stop,
    )
    if asked.stream:
        return await stream_response(_chunks(generation, asked.stream_options))
    answer = await generation.buy_whole()
    output = answer.json()
    message = {"role": "assistant", "content": output["text"]}
    if function:
        call = {"name": function.name, "arguments": output["text"]}
        message |= {"content": None, "tool_calls": [{"id": answer.jobs[0], "type": "function", "function": call}]}
    choices = _choices(output["finish_reason"], message=message)
    return json_response(answer, _head(answer, "chat.completion") | choices | _usage(output))


async def _chunks(generation: Generation, options: StreamOptions) -> Events:
    """Yield the events of a streamed completion. Each piece of text is sent when its job ends."""
    head: dict[str, Any] = {}
    async with aclosing(generation.buy_pieces()) as pieces:
        async for answer, text in pieces:
            if not head:
                head = _head(answer, "chat.completion.chunk")
                yield head | origin(answer) | _choices(None, delta={"role": "assistant", "content": ""})
            yield head | origin(answer) | _choices(None, delta={"content": text})
    output = answer.json()
    yield head | origin(answer) | _choices(output["finish_reason"], delta={})
    if options.include_usage:
        yield head | origin(answer) | {"choices": []} | _usage(output)


def _head(answer: Answer, kind: str) -> dict[str, Any]:
    return {"id": answer.jobs[0], "object": kind, "created": int(time.time())}


def _choices(finish_reason: str | None, **content: dict[str, str]) -> dict[str, Any]:
    return {"choices": [{"index": 0, **content, "finish_reason": finish_reason}]}


def _usage(output: dict[str, Any]) -> dict[str, Any]:
    read, written = output["prompt_tokens"], len(output["tokens"])
    return {"usage": {"prompt_tokens": read, "completion_tokens": written, "total_tokens": read + written}}

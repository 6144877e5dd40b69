"""The output of a model, and the jobs that produced it."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from quorate.errors import MalformedBytes
from quorate.execute.functions.added.names import find_model
from quorate.model.responses.views import JobView
from quorate.products.models.client.precision import precision_of

_CUT_LINE = re.compile(rb"(?<=\n)\[cut after [^\n]*\]\n?\Z")
_CUT = re.compile(_CUT_LINE.pattern + rb'|\A\{"text".*"finish_reason": ?"length"')


class Bought(NamedTuple):
    """The job of one chunk of the input. `paid_micro` includes failed attempts, and is None until the job is
    settled."""

    view: JobView
    paid_micro: int | None
    check_line: str  # how the result was checked
    is_checked: bool
    is_doubted: bool  # its provider has been found wrong since its last correct result


@dataclass(frozen=True)
class Answer:
    """The output of a model, as the methods of `Client.models` return it.

    Attributes:
        model: The name of the model in the catalogue.
        parts: The output in consecutive parts. For many vectors they are stored on disk, and can be written one at a
            time.
        bought: The jobs that computed the output.
        warnings: Warnings about the input, and then about the output.
    """

    model: str
    parts: Sequence[bytes] = field(repr=False)
    bought: tuple[Bought, ...] = field(default=(), repr=False)
    warnings: tuple[str, ...] = ()

    @property
    def output(self) -> bytes:
        """The whole output, in the requested format."""
        return b"".join(self.parts)

    @property
    def jobs(self) -> tuple[str, ...]:
        """The id of the job for each chunk of the input, in order. Each has a receipt."""
        return tuple(one.view.job for one in self.bought)

    @property
    def paid_micro(self) -> int | None:
        """The total price in micro-credits, or None if a job was not settled yet."""
        amounts = [one.paid_micro for one in self.bought]
        return None if None in amounts else sum(filter(None, amounts))

    @property
    def precision(self) -> str | None:
        """The precision of the model's weights, `int8` or `float32`. None for speech and for other functions."""
        model = find_model(self.model)
        return precision_of(model) if model else None

    @property
    def is_cut(self) -> bool:
        """Whether a chat reply was cut off because it reached `max_tokens`."""
        model = find_model(self.model)
        return model is not None and model.task == "chat" and bool(_CUT.search(self.output))

    @property
    def content(self) -> Sequence[bytes]:
        """The same as `parts`, without the line that marks a reply as cut off."""
        return (_CUT_LINE.sub(b"", self.output),) if self.is_cut else self.parts

    @property
    def text(self) -> str:
        """The output as a string. Raises MalformedBytes if it is not text."""
        try:
            return b"".join(self.content).decode()
        except UnicodeDecodeError:
            raise MalformedBytes(
                "the model's output is not text", field="result", fix="read the bytes from .output instead"
            ) from None

    def json(self) -> Any:
        """Parse the output as JSON. Raises MalformedBytes unless it is JSON, as with `format="json"`."""
        if self.is_cut and _CUT_LINE.search(self.output):  # a number that was cut off would still parse
            raise MalformedBytes("the reply was cut off", field="result", fix="increase max_tokens")
        try:
            return json.loads(self.text)
        except (ValueError, RecursionError):
            raise MalformedBytes(
                "the model's output is not valid JSON", field="result", fix="request format=json"
            ) from None

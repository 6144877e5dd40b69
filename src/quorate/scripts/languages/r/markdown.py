"""Finds the R code and the output format of an R Markdown document."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from quorate.scripts.languages.r.syntax import Statement, parse_statements

_CHUNK_START = re.compile(r"[\t >]*```+\s*\{(?P<engine>\w+)(?P<options>[ ,].*)?\}\s*")
_CHUNK_END = re.compile(r"[\t >]*```+\s*")
_INLINE_CODE = re.compile(r"(?<!`)`r +([^`\n]+)`")
_FRONT_MATTER = re.compile(r"\s*---[ \t]*\n(.*?)\n(?:---|\.\.\.)[ \t]*$", re.DOTALL | re.MULTILINE)
_OUTPUT = re.compile(r"""^output *:(?:\s|#[^\n]*+)*+[-\[{ "']*(?P<format>[\w.]+(?:::\w+)?)""", re.MULTILINE)


class Chunk(NamedTuple):
    """A code chunk. `engine` is its language in lower case. `is_sure` means that it runs and its errors stop the
    job."""

    engine: str
    line: int
    code: str
    is_sure: bool
    is_cached: bool = False


class Document(NamedTuple):
    """A parsed R Markdown document. `output_format` is the header's first format, which `rmarkdown::render` writes."""

    chunks: list[Chunk]
    output_format: str

    def statements(self) -> list[Statement]:
        chunks = (chunk for chunk in self.chunks if chunk.engine == "r")
        return [one for chunk in chunks for one in parse_statements(chunk.code, chunk.line, chunk.is_sure)]


def read_document(text: str, is_sure: bool) -> Document:
    """Parse an R Markdown document. `is_sure` is false if the document may not be rendered at all."""
    header = _FRONT_MATTER.match(text)
    output = header and _OUTPUT.search(header[1])
    has_other_defaults = re.search(r"opts_chunk\$set\([^)]{0,1000}\b(eval *= *[^T ]|error *= *T)", text)
    return Document(list(_split_chunks(text, is_sure and not has_other_defaults)), output["format"] if output else "")


def _split_chunks(text: str, is_sure: bool) -> Iterator[Chunk]:
    lines = enumerate(text.split("\n"), 1)
    for number, line in lines:
        start = _CHUNK_START.fullmatch(line)
        if not start:
            yield from (Chunk("r", number, code, False) for code in _INLINE_CODE.findall(line))
            continue
        body = []
        for _, code in lines:
            if _CHUNK_END.fullmatch(code):
                break
            body.append(code)
        options = "\n".join([start["options"] or "", *(code for code in body if code.startswith("#|"))])
        if not re.search(r"\beval *[=:] *(F|FALSE|false)\b", options):
            is_conditional = re.search(r"\beval *[=:] *+(?!(T|TRUE|true)\b)|\berror *[=:] *[Tt]", options)
            is_cached = bool(re.search(r"\bcache *[=:] *+(?!(F|FALSE|false)\b)", options))
            yield Chunk(start["engine"].lower(), number + 1, "\n".join(body), is_sure and not is_conditional, is_cached)

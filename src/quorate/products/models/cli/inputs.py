"""Finds the input of a model among the words, --file, --input and standard input. Nothing that was given is ignored."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Sequence

from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import standard_input
from quorate.errors import ContradictoryOptions, InvalidField, UnreadableFile
from quorate.files.saved_text import Saved, name_of, read_text
from quorate.model.job import INPUT_BYTES_MAX
from quorate.scripts.job_files import placed

MEDIA = {"transcribe": "recording", "classify-image": "photo"}
_FILE_NAME = re.compile(r"\S+\.(txt|md|csv|json|html?|pdf|docx?|rst|srt)|[.~]*/\S+", re.IGNORECASE)
_ARGUMENT = re.compile(r"[a-z_]{2,}=\S+")


def given_input(task: str, words: Sequence[str], options: JobOptions) -> Saved:
    """The file of a recording or a photo, or else the text itself."""
    if misplaced := [word for word in words if _ARGUMENT.fullmatch(word) and not os.path.exists(word)]:
        raise InvalidField(
            f"{misplaced[0]} looks like a model argument, but would be treated as input",
            field="arguments",
            fix=f"pass --arg {misplaced[0]}",
        )
    named = [word for word in words if task in MEDIA or _names_file(word, is_alone=len(words) == 1)]
    typed = [word for word in words if word not in named]
    paths = [*named, *(str(placed(file)[1]) for file in options.file), *map(str, filter(None, [options.input]))]
    # A loop such as `ls | while read` shares its pipe with each command that it names a file to.
    if "-" not in paths and (task == "chat" or not paths) and _has_standard_input(may_be_empty=not (paths or typed)):
        paths.append("-")
    sources: list[Saved] = [sys.stdin.buffer if path == "-" else path for path in paths]
    what = MEDIA.get(task, "text")
    if not sources and not typed:
        raise InvalidField(f"no {what} was passed to the model", field="input", fix="pass its file, or add < FILE")
    if task == "chat":
        return _prompt(" ".join(typed), sources)
    if len(sources) + bool(typed) > 1:
        first, second, *_ = *(repr(word[:30]) for word in typed[:1]), *map(name_of, sources)
        fix = "run the model once for each input; pass model arguments as --arg NAME=VALUE"
        raise ContradictoryOptions(
            f"the model takes one {what}, but got both {first} and {second}", field="input", fix=fix
        )
    if typed:
        return ("\n" if task == "embed" else " ").join(typed)
    return sources[0] if task in MEDIA else _text(sources[0])


def _names_file(word: str, is_alone: bool) -> bool:
    """A mistyped name must not be translated, and a word of an unquoted question must not send a file."""
    if word == "-":
        return is_alone
    if os.path.isfile(word):
        return is_alone or "." in word or "/" in word
    return bool(_FILE_NAME.fullmatch(word))


def _has_standard_input(may_be_empty: bool) -> bool:
    if not standard_input.is_redirected():
        return False
    return may_be_empty or bool(sys.stdin.buffer.peek(1))  # type: ignore[union-attr]


def _text(source: Saved) -> str:
    text = read_text(source, "input", INPUT_BYTES_MAX, "send it in parts")
    if "\0" in text or text.startswith(("%PDF-", "{\\rtf")):
        raise UnreadableFile(
            f"{name_of(source)} is not plain text", field="input", fix="save it as plain text in UTF-8"
        )
    return text


def _prompt(question: str, sources: Sequence[Saved]) -> str:
    """The question comes last, where small models heed it best."""
    parts = []
    for source in sources:
        if not (text := _text(source).strip("\n")):
            raise UnreadableFile(f"{name_of(source)} is empty", field="input", fix="check that it is the right file")
        parts.append(f"{os.path.basename(name_of(source))}:\n{text}" if len(sources) > 1 else text)
    return "\n\n".join(filter(None, (*parts, question)))

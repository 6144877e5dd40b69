"""Plans a translation, and checks the text and the result. If a text is split, only its prose is sent, because a
provider could not tell that its piece starts inside a table or a code block."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import partial

from quorate.client.formatting.units import plural
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.products.models.client.tasks.plan import Piece, Plan, require_characters
from quorate.products.models.client.tasks.translation_checks import find_translation_problems, is_foreign, warning
from quorate_models import sentences
from quorate_models.arguments import Arguments
from quorate_models.layout import Part, indented_code, layout

PIECE_CHARACTERS, PIECE_CHARACTERS_MAX = 5000, 20_000
CHARACTERS_MAX = 2_000_000
LANGUAGES = ("de", "fr", "ro")


def plan(model: CatalogueModel, given: str, words: tuple[str, ...], piece_size: int | None) -> Plan:
    arguments = Arguments(words, {}, "to", "from")
    arguments.choice("from", "en")
    arguments.choice("to", *LANGUAGES)
    if not arguments.text("to"):
        raise ValueError(
            "the target language (the argument to) is missing; fix: add --arg to=de, or another of "
            f"{', '.join(LANGUAGES)}"
        )
    require_characters(len(given), CHARACTERS_MAX)
    text = given.removeprefix("\ufeff").replace("\r\n", "\n")
    parts = layout(text)
    warnings = (*_language_warnings(parts, is_named=bool(arguments.text("from"))), *_code_warnings(text))
    batches = _batches(parts, min(piece_size or PIECE_CHARACTERS, PIECE_CHARACTERS_MAX))
    if len(batches) == 1 and len(text) > PIECE_CHARACTERS_MAX:  # a single job gets the whole text, with code blocks
        batches = [parts[: len(parts) // 2], parts[len(parts) // 2 :]]
    sent = [[part._replace(prefix="\n\n") for part in batch] for batch in batches] if len(batches) > 1 else [parts]
    texts = ["".join(part.prefix + part.text for part in batch) for batch in sent] if len(sent) > 1 else [text]

    def join(outputs: Sequence[bytes], first: int) -> bytes:
        return "".join(
            part.prefix + translation
            for place, output in enumerate(outputs, first)
            for part, translation in zip(batches[place], output.decode().split("\n\n")[1:], strict=True)
        ).encode()

    pieces = [Piece(partial(bytes, one.encode()), len(one)) for one in texts]
    summary = plural(len(given), "character")
    return Plan(model, summary, words, pieces, join, warnings=warnings, check=partial(_output_warnings, sent))


def _batches(parts: list[Part], characters_max: int) -> list[list[Part]]:
    batches: list[list[Part]] = [[]]
    size, room = 0, min(characters_max, PIECE_CHARACTERS_MAX - 2 * len("\n\n"))
    for prefix, prose, lines in parts:
        gap = prefix
        for text in sentences.pieces(prose, room) or [""]:
            if size and text and size + len(text) > room:
                batches.append([])
                size = 0
            batches[-1].append(Part(gap, text.rstrip(), lines))
            size += len(text) + len("\n\n")
            gap = text[len(text.rstrip()) :]
    return batches


def _language_warnings(parts: list[Part], *, is_named: bool) -> Iterator[str]:
    foreign = [part for part in parts if is_foreign(part.text)]
    prose = " ".join(part.text for part in parts)
    if not is_named and (2 * sum(len(part.text) for part in foreign) > len(prose) or is_foreign(prose)):
        fix = "send English, the only source language of this model; if the text is English, add --arg from=en"
        raise ValueError(f"the text does not look like English; fix: {fix}")
    if foreign:
        yield warning([part.lines for part in foreign], "this does not look like English, and may come out as nonsense")


def _code_warnings(text: str) -> Iterator[str]:
    ends = [found.start() for found in re.finditer("\n", text)]
    places = [range(bisect_left(ends, start) + 1, bisect_left(ends, end - 1) + 2) for start, end in indented_code(text)]
    if places:
        yield warning(places, "this looks like indented code, so it is copied unchanged")


def _output_warnings(sent: list[list[Part]], outputs: Sequence[bytes], first: int) -> list[str]:
    places = defaultdict(list)
    for parts, output in zip(sent[first:], outputs, strict=False):
        sources, translations = _lines(parts), output.decode(errors="replace").split("\n")
        if len(sources) != len(translations):
            return ["the paragraphs of the translation do not match those of the input, so the two were not compared"]
        for (source, lines), translation in zip(sources, translations, strict=True):
            for problem in find_translation_problems(source, translation) if lines else ():
                places[problem].append(lines)
    return [warning(lines, problem) for problem, lines in places.items()]


def _lines(parts: list[Part]) -> list[tuple[str, range]]:
    """Return each line that is sent, with its line numbers in the input. The range is empty if it has no prose."""
    numbers, place = {}, 0
    for part in parts:
        place += part.prefix.count("\n")
        if part.text:
            numbers[place] = part.lines
    lines = "".join(part.prefix + part.text for part in parts).split("\n")
    return [(line, numbers.get(at, range(0))) for at, line in enumerate(lines)]

"""Heuristics that detect a text that is not English, and a translation that has lost something."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence

from quorate_models.sentences import sentences

PLACES_SHOWN = 20  # the most line numbers or ranges that one warning lists
LENGTH_RATIO_MIN = 0.9
"""German, French and Romanian are usually longer than English."""
MEASURED_CHARACTERS_MIN = 40  # the lengths of shorter sentences are not compared
UNCHANGED_WORDS = 3  # this many copied words in a row count as untranslated
UNKNOWN_WORDS_MIN = 10  # the fewest words that look foreign just because no common English one is among them

_ENGLISH = re.compile(
    "the|and|of|that|with|from|this|these|those|it|its|you|your|they|their|them|she|his|our|were|been|has|have|had|not"
    "|which|who|what|when|where|how|would|should|shall|can|may|must|but|if|there|than|then|each|every|any|into|only|one"
    "|about|again|please|thanks?|very|out|up|some|many|much|now|new|get|got|why|does|did|could|because|before|after|today"
)
_SHARED = re.compile(r"a|an|is|are|was|be|to|in|on|at|by|for|as|or|we|he|will|no|all|i|my|am|so|\w{3,}(?:ing|ed|ly)")
"""English words that also occur in other languages."""
_FOREIGN = re.compile(
    "der|die|das|und|ist|sind|nicht|eine?[nmrs]?|ich|wir|sie|mit|von|zu[mr]?|auf|de[mnrstl]?|im|wird|wie|guten"
    "|les?|las?|et|est|un[ea]?|du|nous|vous|je|il|dans|pas|qu[ei]|sur|avec|sont|aux?|bonjour"
    "|el|los|es|en|y|por|para|con|se|muy|di|che|della|sono|gli|uma?|os|em|da|na|este|cu|pe|nu"
    "|het|een|van|niet|zijn|ik|och|og|att|er|ikke|inte|jag|jeg|nie|jest|ja|ei|az|egy|bir|ve|bu|yang|dan|ini|itu"
)
_COPIED = re.compile(r"`[^`]+`|<[^<>]*>|\]\([^()]*\)|(?<!\S)\S*(?:://|\w[@/_]\w|[a-z]\.[a-z]{2})\S*")
_CLOCK = re.compile(r"\b[\d:.]{1,5} ?(?:[ap]\.?m\b|o.clock)", re.IGNORECASE)  # a time of day, such as 3 pm


def is_foreign(text: str) -> bool:
    """Guess from common words and accents whether a text is not English. Capitalized names are ignored."""
    words = [word.lower() for place, word in enumerate(_words(text)) if not place or not word.istitle()]
    english, shared = (sum(bool(known.fullmatch(word)) for word in words) for known in (_ENGLISH, _SHARED))
    foreign = sum(not word.isascii() or bool(_FOREIGN.fullmatch(word)) for word in words)
    if foreign >= 2 and foreign > 2 * english + shared:
        return True
    is_list = 3 * text.count(",") > len(words)
    return not english and not is_list and len(words) >= UNKNOWN_WORDS_MIN * (1 + shared)


def find_translation_problems(source: str, translation: str) -> Iterator[str]:
    """Yield the suspected problems in the translation of one paragraph."""
    before, after = sentences(source), sentences(translation)
    pairs = zip(before, after, strict=True) if len(before) == len(after) else [(source, translation)]
    if any(len(one) >= MEASURED_CHARACTERS_MIN and len(other) < LENGTH_RATIO_MIN * len(one) for one, other in pairs):
        yield "the translation is short, so words may be missing"
    if _numbers(_CLOCK.sub("", source)) - _numbers(translation):
        yield "a number is missing or changed"
    if _phrases(before) & _phrases(after):
        yield "some words are not translated"
    if any(source.count(mark) != translation.count(mark) for mark in "*[]`"):
        yield "marks such as * or [ have changed"
    if translation.count("\ufffd") > source.count("\ufffd"):
        yield "U+FFFD stands for a character that the model cannot write"


def warning(places: Sequence[range], message: str) -> str:
    names = list(dict.fromkeys(f"{lines[0]}-{lines[-1]}" if len(lines) > 1 else str(lines[0]) for lines in places))
    more = f" and {len(names) - PLACES_SHOWN:,} more" if len(names) > PLACES_SHOWN else ""
    shown = ", ".join(names[:PLACES_SHOWN])
    return f"{'line' if shown.isdigit() else 'lines'} {shown}{more} of the input: {message}"


def _words(text: str) -> list[str]:
    return re.findall(r"[^\W\d_]+", _COPIED.sub(" ", text))


def _numbers(text: str) -> Counter[str]:
    """Count the numbers in a text, ignoring thousands separators, which differ between languages."""
    return Counter(re.findall(r"\d+", re.sub(r"(?<=\d)[.,]?\s?(?=\d{3}(?!\d))", "", text)))


def _phrases(texts: list[str]) -> set[tuple[str, ...]]:
    """Return the word sequences that are not names, and the single words that only English has."""
    found: set[tuple[str, ...]] = set()
    for words in map(_words, texts):
        runs = (tuple(words[at : at + UNCHANGED_WORDS]) for at in range(max(1, len(words) - UNCHANGED_WORDS + 1)))
        found |= {run for run in runs if sum(map(str.islower, run)) >= max(1, len(run) - 1)}
        found |= {(word,) for word in words if _ENGLISH.fullmatch(word)}
    return found

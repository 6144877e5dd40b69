"""Lets a language model fill in the fields of clause templates: builds prompts, validates answers and edits files.

The model only quotes from the description. A value is a number or a name made from that quote, so it needs no escaping.
"""

from __future__ import annotations

import json
import re
import unicodedata
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import NamedTuple, TypeAlias

Chat: TypeAlias = Callable[[bytes, tuple[str, ...]], bytes]
"""A callable that sends data and arguments to a chat model, and returns the model's output."""
ANSWER_TOKENS_MAX = 64
_WHOLE = r"[1-9][0-9]{0,2}(?:,[0-9]{3}){1,3}|[1-9][0-9]{0,11}"
_NUMBER = rf"((?:0|{_WHOLE})(?:\.[0-9]{{1,2}})?) ?"


def _number(digits: str) -> str:
    return str(Decimal(digits.replace(",", "")))


def _name(words: str) -> str:
    return words.replace(" ", "-")


def _minute_and_hour(hour: str, minute: str | None, half: str | None) -> str:
    is_late = half == "p" or (not half and int(hour) >= 12)
    return f"{int(minute or 0)} {int(hour) % 12 + 12 * is_late}"


class Field(NamedTuple):
    """A template field. `value` converts the groups of the regex `quoted`, and `new.format(value)` replaces `old`."""

    meaning: str
    quoted: str
    value: Callable[..., str]
    old: str
    new: str


_NAME = r"(?:the )?(?:clause )?([a-z][a-z0-9_ -]{0,39}?)(?: clause)?"
_TIME = r"(?=[0-9]+:|[0-9]+ ?[ap])(1[0-2]|0?[0-9]|(?:1[3-9]|2[0-3])(?!.*a))(?::([0-5][0-9]))? ?(?:([ap])\.?m)?(?: utc)?"
FIELDS = {
    "flood": {
        "place": Field("the source of readings", _NAME, _name, '"rain/mono"', '"rain/{}"'),
        "rain": Field("the rain of a day", _NUMBER + "(?:mm|millimet[er]+s)", _number, "mm_24h > 120", "mm_24h > {}"),
        "depth": Field("the water", _NUMBER + "(?:cm|centimet[er]+s)", _number, "depth_cm > 40", "depth_cm > {}"),
        "payment": Field(
            "the payment in micro-credits", f"({_WHOLE}) micro-?credits", _number, "at_most = 500_000", "at_most = {}"
        ),
    },
    "warning": {
        "place": Field("the source of forecasts", _NAME, _name, '"wind/lome"', '"wind/{}"'),
        "wind": Field("the wind", _NUMBER + "(?:km/h|kph|kilomet[er]+s per hour)", _number, "km_h >= 90", "km_h >= {}"),
        "lead": Field(
            "the time before the storm",
            "([1-9][0-9]{0,2}) ?([hd])(?:ours?|ays?)?",
            str.__add__,
            '# lead = "12h"                  # would wait until 12 hours before that time',
            'lead = "{}"',
        ),
    },
    "daily": {"time": Field("minute and hour, in UTC", _TIME, _minute_and_hour, '"0 6 * * *"', '"{} * * *"')},
    "notice": {"after": Field("the clause that has paid", _NAME, _name, 'after = "flood"', 'after = "{}"')},
}
_EXAMPLES: dict[str, dict[str, tuple[str, ...]]] = {
    "flood": {
        "Pay at most 7,000 micro-credits if Bern has 64 mm of rain and 18 cm of water.": (
            "Bern",
            "64 mm",
            "18 cm",
            "7,000 micro-credits",
        ),
        "Help us after 33 mm.": ("none", "33 mm", "none", "none"),
    },
    "warning": {
        "Open shelters 3 hours before wind of 66 km/h hits Bern.": ("Bern", "66 km/h", "3 hours"),
        "Warn at 58 km/h.": ("none", "58 km/h", "none"),
    },
    "daily": {"Count the stock at 4:45 pm.": ("4:45 pm",)},
    "notice": {"Announce it when the clause fire has paid.": ("fire",)},
}
_TOPICS = {"flood": "rain", "warning": "wind", "daily": "inventory", "notice": "announcement"}
"""The topic word for each template. A small model distinguishes these words better than the templates' names."""


def proposed_template(chat: Chat, description: str) -> str:
    """Return the name of the template that the model picks for the description, or "" if it picks none."""
    examples = [(next(iter(_EXAMPLES[name])), f"topic: {topic}") for name, topic in _TOPICS.items()]
    answer = _query_model(chat, f"Name the topic: {', '.join(_TOPICS.values())}.", examples, description).get("topic")
    return next((name for name, topic in _TOPICS.items() if answer in (name, topic)), "")


def proposed_values(chat: Chat, template: str, description: str) -> dict[str, str]:
    """Return the values that the model proposes, if they occur in the description and have their field's unit."""
    fields = FIELDS[template]
    examples = [(text, "\n".join(map("{}: {}".format, fields, quotes))) for text, quotes in _EXAMPLES[template].items()]
    quotes = _query_model(chat, "Copy the values from the text.", examples, description)
    values = {}
    for name, field in fields.items():
        quote = quotes.get(name, "none")
        if quote != "none" and (found := re.fullmatch(field.quoted, quote)) and _occurs(quote, description):
            values[name] = field.value(*found.groups())
    return values


def filled(data: bytes, template: str, values: Mapping[str, str]) -> bytes:
    """Return the content of a template file with the values substituted."""
    for name, value in values.items():
        field = FIELDS[template][name]
        data = data.replace(field.old.encode(), field.new.format(value).encode())
    return data


def _query_model(chat: Chat, task: str, examples: Sequence[tuple[str, str]], description: str) -> dict[str, str]:
    """Prompt the model with the examples and the description, and parse the `name: value` lines of its answer."""
    messages = [{"role": "system", "content": task}]
    for text, answer in examples:
        messages += [{"role": "user", "content": text}, {"role": "assistant", "content": answer}]
    messages.append({"role": "user", "content": description})
    request = {"messages": messages, "start": examples[0][1].split()[0], "stop": ["\n\n"]}
    output = chat(json.dumps(request).encode(), (f"max_tokens={ANSWER_TOKENS_MAX}",))
    lines = (_fold_text(line).partition(":") for line in output.decode(errors="replace").splitlines())
    return {name: value.strip(' ."') for name, _, value in lines}


def _fold_text(text: str) -> str:
    """Return the text in lower case, without accents, and with single spaces."""
    letters = (one for one in unicodedata.normalize("NFD", text.lower()) if not unicodedata.combining(one))
    return " ".join("".join(letters).split())


def _occurs(quote: str, description: str) -> bool:
    """Return whether the description has the quote as a whole: "5 mm" is not in "9.5 mm", nor "7:15" in "7:15 pm"."""
    words = " ?".join(map(re.escape, quote.split()))
    return bool(
        re.search(rf"(?<![\w-])(?:(?!\d)|(?<!\d[,: ])(?<!\.)){words}(?![\w-]| [ap]\.?m\b)", _fold_text(description))
    )

"""The types of pages: what the function of a page or of a button gets, and what it answers."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, NamedTuple, TypeVar

from starlette.datastructures import ImmutableMultiDict, UploadFile

from quorate.client.client import Client
from quorate.client.job_forms import Form
from quorate.client.user_text.terminal_escapes import CONTROLS
from quorate.errors import InvalidField, NotAllowed, PolicyRefused, QuorateError
from quorate.market.amount_formatting import MICRO

Tone = Literal["good", "busy", "warn", "bad", "plain"]
UNSEEN = re.compile(CONTROLS + r"|[\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
"""Control characters, those that turn the direction of text, and those that UTF-8 lacks."""
_CREDITS = re.compile(r"([0-9]{1,12})(?:\.([0-9]{1,6}))?")
T = TypeVar("T")


class Headline(NamedTuple):
    """How things stand, in one sentence. `more` gives the reason, or says what to do."""

    tone: Tone
    sentence: str
    more: str = ""


class Care(NamedTuple):
    """Something that needs the user, with a link to the place where it is mended."""

    tone: Tone
    subject: str
    sentence: str
    link: str
    action: str = "Details"


@dataclass(frozen=True)
class Page:
    """The browser asks for the page again after `again_s`. `subject` stands in the title of its tab."""

    template: str
    headline: Headline
    facts: Mapping[str, Any] = field(default_factory=dict)
    care: Sequence[Care] = ()
    subject: str = ""
    again_s: int = 3


class Download(NamedTuple):
    name: str
    content: bytes


class Elsewhere(NamedTuple):
    """The browser goes on at this path."""

    path: str


PageAnswer = Page | Download | Elsewhere


@dataclass(frozen=True)
class PageRequest(Form):
    """One request. `fields` are those of the query or the form, and of the path. `opened` has what is costly to find
    out about settled jobs; it outlasts the request."""

    client: Client
    fields: ImmutableMultiDict[str, str | UploadFile]
    opened: MutableMapping[str, Any]

    def micro_credits(self, name: str) -> int | None:
        """Return a field that is typed in credits as micro-credits, or None if it is empty."""
        if not (text := self.text(name)):
            return None
        if not (found := _CREDITS.fullmatch(text)):
            raise InvalidField(
                f"{text[:40]!r} is not a valid amount of credits",
                field=name,
                limit="12 digits before the point and 6 after it",
                fix="enter an amount such as 2.5",
            )
        return int(found[1]) * MICRO + int((found[2] or "").ljust(6, "0"))


PageMaker = Callable[[PageRequest], Awaitable[PageAnswer]]


class Section(NamedTuple):
    """What a product adds to the dashboard. Its entry of the menu leads to `/name`, and stands `before` another one.
    `app.py` has the kernel's own tables of the same names."""

    name: str
    templates: Path
    pages: Mapping[str, PageMaker]
    buttons: Mapping[str, PageMaker] = {}
    downloads: Sequence[PageMaker] = ()
    opening: Mapping[PageMaker, str] = {}
    troubles: Mapping[type[QuorateError], str] = {}
    before: str = "verify"


def done(sentence: str, more: str = "", secret: str = "") -> Page:
    """The answer of a button. A `secret` is shown this once."""
    return Page("outcome", Headline("good", sentence, more), {"secret": secret})


async def if_allowed(request: Awaitable[T]) -> T | None:
    """None if the role of the user or of the node lacks this endpoint. The page then leaves that part out."""
    try:
        return await request
    except (NotAllowed, PolicyRefused):
        return None


def sentence(text: str) -> str:
    """Words of the node as a sentence. A name such as provider-1 keeps its small letter."""
    text = re.sub(
        r"\b(\d{1,18})( [a-z ]{1,30})\(s\)", lambda found: found[1] + found[2] + ("" if found[1] == "1" else "s"), text
    )
    begun = text[:1].upper() + text[1:] if text.partition(" ")[0].rstrip(":,").isalpha() else text
    return begun.removesuffix(".") + "." if text else ""

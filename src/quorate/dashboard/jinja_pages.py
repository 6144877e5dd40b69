"""Renders a page as HTML. Every value is escaped, because many come from programs, providers and other people."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from functools import partial
from pathlib import Path

import jinja2

from quorate.client.formatting import units
from quorate.client.teams import team_formatting
from quorate.dashboard import charts, job_labels, provider_labels
from quorate.dashboard.menu import MENU, find_tab
from quorate.dashboard.page import UNSEEN, Page, sentence
from quorate.dashboard.products import SECTIONS
from quorate.market.amount_formatting import in_credits

_DIRECTORY = Path(__file__).with_name("templates")


def _moment(time_ms: int, form: str = "%d %b %Y, %H:%M:%S") -> str:
    try:
        return datetime.fromtimestamp(time_ms / 1000).strftime(form)
    except (ValueError, OverflowError, OSError):
        return "date out of range"


def _escape_invisible(text: str) -> str:
    """Escape invisible characters. A carriage return also starts a new line, as it does in a script."""
    broken = text.replace("\r", "\r\n")
    return "".join(one if one.isprintable() or one in "\t\n" else ascii(one)[1:-1] for one in broken)


_templates = jinja2.Environment(
    loader=jinja2.FileSystemLoader([_DIRECTORY, *(one.templates for one in SECTIONS)]),
    autoescape=True,
    undefined=jinja2.StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
    auto_reload=False,
)
_WORDS = (units.age, units.duration, units.file_size, units.odds, units.plural, units.readable, units.short, sentence)
_templates.filters.update({word.__name__: word for word in _WORDS}, n="{:,}".format, moment=_moment)
_templates.filters.update(money=in_credits, credits=partial(in_credits, unit=False), visible=_escape_invisible)
_templates.globals.update(
    charts=charts, job_labels=job_labels, job_posts=team_formatting, provider_labels=provider_labels, menu=MENU
)
_templates.globals.update(command="quorate dashboard", is_standalone=False)


def load_standalone_templates(directory: Path, command: str, menu: list[str]) -> jinja2.Environment:
    """Load the templates of pages that `command` serves without a node. They share the dashboard's layout."""
    templates = _templates.overlay(loader=jinja2.FileSystemLoader([_DIRECTORY, directory]))
    templates.globals = {**_templates.globals, "command": command, "menu": menu, "is_standalone": True}
    return templates


def html_of(
    page: Page, section: str = "", templates: jinja2.Environment = _templates, menu: Sequence[str] = ()
) -> bytes:
    """Render a page as HTML. `section` is the first part of its path. Without a `menu`, all tabs are shown."""
    frame = {"page": page, "section": find_tab(section), "menu": menu or templates.globals["menu"]}
    text = templates.get_template(f"{page.template}.html").render(page.facts, **frame)
    return UNSEEN.sub(lambda found: ascii(found[0])[1:-1], text).encode()

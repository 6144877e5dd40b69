"""Lays out the two help pages of every command, and the page of each mode (way of working) of `run`.

`--help` fits on one screen: usage, purpose, examples and the common options. `--help-all` has every option and the exit
codes. cyclopts describes the command and draws the panels; this module chooses and orders what is shown.
"""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from cyclopts import App
from cyclopts.help import DefaultFormatter, HelpEntry, HelpPanel
from rich.console import Console, ConsoleOptions
from rich.text import Text

from quorate.cli import products
from quorate.cli.options.global_options import EVERYWHERE, HELP_ALL
from quorate.cli.options.modes import HELP_PAGES, MODES, Mode
from quorate.cli.options.usage_errors import TAKE_PROGRAMS
from quorate.cli.terminal import render

EXAMPLES_MAX = 6
DESCRIPTION_CHARACTERS_MAX = 720
"""The short page omits the paragraphs that would make the description longer than this, but always keeps two."""
COMMON_COMMANDS = (
    *("demo", "run", "publish", "verify", "rerun", "localnet"),
    *("runtime", "list", "result", "receipt", "doctor"),
)
COMMON_OPTIONS = {
    "run": "--file --dir --out --here --save --bundle --packages-from --hours --budget",
    "submit": "--file --dir --data --name --packages-from --hours --memory-mib --replication --budget --key",
    "quote": "--file --dir --hours --memory-mib --replication --budget --colluders --details",
    "verify": "--signer --network-id --page --program --expect --log-key",
    "rerun": "--sign --network --out --from --seed --file --opening",
    "proof make": "--arg --secret --secrets --opening --challenge --out",
    "localnet up": "--nodes --operators --door --keep --containers --runs-jobs",
    "network create": "--listen --public-host --hubs --door --runs-jobs --threshold --ledger",
    "node join": "--role --name --runtimes --unit --listen --cpu-cores --storage-mib --no-start",
    "node start": "--foreground --cpu-cores --storage-mib --door --keep --containers --runs-jobs",
} | products.COMMON_OPTIONS
"""The options that `--help` shows for these commands, besides arguments and required options. Other commands show
all."""


@dataclass
class HelpParts:
    """A help formatter for cyclopts that prints nothing, and keeps the usage line and the panels."""

    usage: Any = None
    panels: list[HelpPanel] = field(default_factory=list)

    def __call__(self, console: Console, options: ConsoleOptions, panel: HelpPanel) -> None:
        for entry in panel.entries:
            text = getattr(entry.description, "primary_renderable", None)
            if isinstance(text, Text):
                entry.description.primary_renderable = Text(_join_lines(text.plain), end=text.end)
        if panel.entries:
            self.panels.append(panel)

    def render_usage(self, console: Console, options: ConsoleOptions, usage: Any) -> None:
        self.usage = usage

    def render_description(self, console: Console, options: ConsoleOptions, description: Any) -> None:
        """Do nothing, because the description comes from `list_paragraphs`."""


def list_paragraphs(command: App) -> list[str]:
    """Return the description of a command, with one line for each paragraph.

    The command tree gives a command a summary, so that it can be listed without being loaded. If that summary is all
    of its help, the further paragraphs come from the docstring of its function.
    """
    paragraphs = _split_paragraphs(command.help)
    if len(paragraphs) == 1 and command.default_command is not None:
        paragraphs += _split_paragraphs(command.default_command.__doc__ or "")[1:]
    return paragraphs


def split_epilogue(epilogue: str) -> tuple[list[str], str]:
    """Return the examples and the table of exit codes in the result of `help_pages.epilogue`."""
    examples, title, codes = epilogue.partition("Exit codes:")
    return re.split(r"(?<!\\)\n", examples.removeprefix("Example:").strip("\n")), title + codes


def print_full_page(console: Console, parts: HelpParts, command: App) -> None:
    examples, exit_codes = split_epilogue(command.help_epilogue or "")
    _print_head(console, parts, list_paragraphs(command), examples)
    for panel in parts.panels:
        DefaultFormatter()(console, console.options, panel)
    console.print(Text(f"\n{exit_codes}"))


def print_short_page(console: Console, parts: HelpParts, command: App, path: Sequence[str]) -> None:
    """Print the page of `--help`. `path` has the names that lead to the command, and is empty for `quorate` itself."""
    paragraphs = list_paragraphs(command)
    while paragraphs[2:] and sum(map(len, paragraphs)) > DESCRIPTION_CHARACTERS_MAX:
        paragraphs.pop()
    examples, _ = split_epilogue(command.help_epilogue or "")
    _print_head(console, parts, paragraphs, examples[:EXAMPLES_MAX])
    panels = [panel for panel in parts.panels if panel.title != EVERYWHERE.name]
    if path:
        _print_options(console, panels, COMMON_OPTIONS.get(" ".join(path).removeprefix("compute "), "").split())
    else:
        _print_commands(console, panels)
    console.print(Text("\nEvery command also takes --json, --home PATH and --as PSEUDONYM."))
    subject = "options" if command.default_command else "commands"
    if path and path[-1] in TAKE_PROGRAMS:
        console.print(Text(f"The options of one mode: quorate run --help MODE, one of {', '.join(HELP_PAGES)}"))
    console.print(Text(f"All {subject} and exit codes: {' '.join(('quorate', *path, HELP_ALL))}"))


def print_mode_page(console: Console, parts: HelpParts, mode: Mode) -> None:
    """Print the page of `run --help MODE`: describe the options in the example, and list all options of the mode."""
    from quorate.cli.options.option_checks import list_honoured  # a slow import that the other pages do not need

    text = MODES[mode]
    console.print(Text(f"These options apply {text.condition}.\n\nExample:\n  quorate {text.example}\n"))
    words = set(text.example.split())
    entries = [entry for panel in parts.panels for entry in panel.entries if words.intersection(entry.names)]
    DefaultFormatter()(console, console.options, HelpPanel(format="parameter", title="In the example", entries=entries))
    honoured = list_honoured(mode)
    for panel in parts.panels:
        if names := [name for entry in panel.entries for name in entry.names if name in honoured]:
            lines = textwrap.wrap(" ".join(names), console.width - 2, break_on_hyphens=False)
            console.print(Text("\n  ".join((f"{panel.title}:", *lines))))
    console.print(Text(f"\nWhat each option means: quorate run {HELP_ALL}"))


def note_missing_page(path: Sequence[str], rest: Sequence[str]) -> None:
    """Name the modes that have a page, if the one word in `rest` may have been meant as a mode."""
    if path and path[-1] in TAKE_PROGRAMS and len(rest) == 1 and not rest[0].startswith("-"):
        pages = f"quorate run --help MODE has pages for {', '.join(HELP_PAGES)}"
        render.note_field("note", f"quorate {path[-1]} has no help page for {rest[0]}; {pages}")


def _print_head(console: Console, parts: HelpParts, paragraphs: Sequence[str], examples: Sequence[str]) -> None:
    DefaultFormatter().render_usage(console, console.options, parts.usage)
    console.print(Text("\n\n".join([*paragraphs, "\n".join(["Example:", *examples, ""])])))


def _print_options(console: Console, panels: Sequence[HelpPanel], common: Sequence[str]) -> None:
    """Print the subcommands, then a panel of the arguments and `common` options (all options if `common` is empty)."""
    entries: list[HelpEntry] = []
    for panel in panels:
        if panel.format == "command":
            DefaultFormatter()(console, console.options, panel)
        else:
            entries += panel.entries
    if common:
        by_name = {name: entry for entry in entries for name in entry.names}
        entries = [entry for entry in entries if entry.required or entry.positional_label]
        entries += [by_name[name] for name in common if by_name[name] not in entries]
    entries.sort(key=lambda entry: not entry.positional_label)
    title = "Common options" if common else "Options"
    DefaultFormatter()(console, console.options, HelpPanel(format="parameter", title=title, entries=entries))


def _print_commands(console: Console, panels: Sequence[HelpPanel]) -> None:
    """Describe the common commands, and name the others by group."""
    by_name = {entry.names[0]: entry for panel in panels for entry in panel.entries}
    entries = [by_name[name] for name in COMMON_COMMANDS]
    DefaultFormatter()(console, console.options, HelpPanel(format="command", title="Common commands", entries=entries))
    console.print(Text("\nOther commands (quorate COMMAND --help describes each):"))
    width = max(len(str(panel.title)) for panel in panels) + 4
    for panel in panels:
        names = ", ".join(entry.names[0] for entry in panel.entries if entry.names[0] not in COMMON_COMMANDS)
        title = f"  {panel.title}".ljust(width)
        indent = " " * (width if console.width >= 2 * width else 4)
        for line in textwrap.wrap(names, console.width, initial_indent=title, subsequent_indent=indent):
            console.print(Text(line))


def _split_paragraphs(docstring: str) -> list[str]:
    description = re.split(r"(?m)^Parameters\n-+$", inspect.cleandoc(docstring))[0]
    return _join_lines(description.strip()).split("\n\n")


def _join_lines(text: str) -> str:
    """Join the lines of each paragraph, so that the width of the terminal decides where they break."""
    return re.sub(r"(?<=\S) *\n *(?=\S)", " ", text)

"""`quorate node migrate`: converts the home directory of an earlier release to the current format."""

from __future__ import annotations

from pathlib import Path

from cyclopts import App

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import render
from quorate.cli.terminal.foreground import on_interruption
from quorate.home.config import home_of_any_format
from quorate.home.home_format import FIRST, format_of
from quorate.home.paths import start_command

migrate_app = App(
    name="migrate",
    help_epilogue=epilogue(
        "quorate node migrate",
        errors.NoNetwork,
        errors.NetworkRunning,
        errors.OtherVersion,
        errors.DiskFull,
        done="the home directory has the format of this release",
    ),
)


@migrate_app.default
def migrate(*, output: OutputOptions = PLAIN) -> int:
    """Migrate the home directory of an earlier release to this release's format, and keep a copy of the original.

    Starting a node does this automatically, except for release 0.1.0. This command starts nothing.
    """
    from quorate.node.deployment import control

    def carry(old: Path, new: Path) -> None:
        from quorate.legacy.home import carry_over

        carry_over(old, new)

    home = home_of_any_format()
    on_interruption("interrupted; nothing is lost: run quorate node migrate again")
    done, now = control.migrate_home(home, carry), format_of(home)
    carried: list[str] = []  # the notes on converting a home of release 0.1.0, whose format is FIRST
    if done and done.was == FIRST:
        from quorate.legacy.home import REPORT

        carried = (home / REPORT).read_text(encoding="utf-8").splitlines()
    if output.json:
        before = {"from_release": done.was.release if done else None, "copy": str(done.copy) if done else None}
        render.say_json({"home": str(home), "format": now.number, "migrated": bool(done), **before, "notes": carried})
    elif done:
        render.say(str(done))
        for line in carried:
            render.note(line)
        if (home / "node").is_dir():
            render.note_field("next", start_command(home))
    else:
        render.say(f"{home} has format {now.number}, so there is nothing to migrate")
    return 0

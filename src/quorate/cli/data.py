"""`quorate data`: uploads, lists and removes data sets, and accepts those that other users have granted."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cyclopts import App

from quorate import errors
from quorate.cli import products
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.transfer_display import TransferDisplay
from quorate.model.users.grant import DID
from quorate.scripts.excluded_files import Sieve

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.data.datasets import AddedData, DataView

EXAMPLE = "quorate data add trips.csv\nquorate run month.py 3 --data trips"

app = App(
    name="data",
    help="Upload large files once, and use them in many jobs.",
    help_epilogue=epilogue(
        f"{EXAMPLE}\nquorate data list\nquorate data remove trips", errors.UnknownData, *SYSTEM_ERRORS
    ),
)
for command in products.DATA_COMMANDS:
    app.command(command.import_path(products.PACKAGE), name=command.name, help=command.help)


@app.command(
    help_epilogue=epilogue(
        f"{EXAMPLE}\nquorate data add photos --name holiday",
        errors.UnreadableFile,
        errors.TooLarge,
        errors.InvalidField,
        errors.DiskFull,
        *SYSTEM_ERRORS,
    )
)
def add(path: str, /, *, name: str = "", fresh: bool = False, output: OutputOptions = PLAIN) -> int:
    """Encrypt a file or directory, and upload it to your node as a data set.

    Repeating the command uploads only what is missing. If the files have changed, it replaces the data set.

    Parameters
    ----------
    path
        The file or directory. A program finds it under the same path as with --file or --dir.
    name
        The name to use with --data (default: the file's name without its suffix).
    fresh
        Encrypt with a new key even if the files are unchanged, so that new jobs cannot be linked to earlier ones by
            their data set.
    """
    display = TransferDisplay(json=output.json)

    def progress(step: str, done: int, size: int) -> None:
        if step == "sending" and fresh:
            foreground.on_interruption("interrupted; repeat the command without --fresh to resume the upload")
        display(step, done, size)

    async def work(client: Client) -> int:
        foreground.on_interruption("interrupted; repeat the command to resume the upload")
        with display:
            added = await client.add_data(path, name, fresh=fresh, progress=progress)
        if output.json:
            render.say_json(added)
        else:
            _print_added(added)
        return 0

    return foreground.with_client(work)


@app.command(
    help_epilogue=epilogue("quorate data take GRANT trips", errors.UnknownAccess, errors.NameTaken, *SYSTEM_ERRORS)
)
def take(grant: str, name: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Use a data set that someone has granted to you. Nothing is copied.

    Parameters
    ----------
    grant
        The id of the grant, from `quorate grant list`.
    name
        The name to use with --data.
    """
    view = foreground.with_client(lambda client: client.take_data(grant, name))
    if output.json:
        render.say_json(view)
    else:
        render.say(f"{name}: {_files(view)} ({render.file_size(view.size_bytes)}), from {view.source[:24]}")
        render.note_field("use", f"quorate run PROGRAM --data {name}")
    return 0


@app.command(name="list", help_epilogue=epilogue("quorate data list", *SYSTEM_ERRORS))
def listing(*, output: OutputOptions = PLAIN) -> int:
    """List your data sets."""
    views = foreground.with_client(lambda client: client.list_data())
    titles = ("name", "size", "files", "digest", "state")
    return output.table(
        {"data": views}, titles, map(_row, views), "you have no data sets; quorate data add PATH creates one"
    )


@app.command(help_epilogue=epilogue("quorate data remove trips", errors.UnknownData, *SYSTEM_ERRORS))
def remove(name: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Remove a data set from your node, and its key from this machine. Your own files are kept.

    Parameters
    ----------
    name
        The name of the data set, from `quorate data list`.
    """

    async def work(client: Client) -> int:
        foreground.on_interruption("interrupted; quorate data list shows whether the data set still exists")
        await client.remove_data(name)
        return output.answer(
            {"removed": name},
            f"{name}: removed; providers usually keep their sealed copies for a week after the last job",
        )

    return foreground.with_client(work)


def _print_added(added: AddedData) -> None:
    if added.sent_bytes >= added.size_bytes:
        what = "sealed and sent" + ("; it replaces the earlier set of this name" if added.replaced else "")
    else:
        what = (
            f"sent the missing {render.file_size(added.sent_bytes)}" if added.sent_bytes else "unchanged, nothing sent"
        )
    render.say(f"{added.name}: {_files(added)} ({render.file_size(added.size_bytes)}), {what}")
    way = "a job gets one with --file"  # the advice in the note about files that were left out, such as keys
    Sieve(left_out=list(added.left_out)).tell(lambda line: render.note_field("note", line), way)
    render.note_field("use", f"quorate run PROGRAM --data {added.name}")
    render.note_field("private", "the providers that run such a job can read it; others see which jobs share it")


def _row(view: DataView) -> tuple[str, ...]:
    problem = f"missing {view.missing_chunks} of {view.chunks} chunks: add {render.printable(view.source)} again"
    if view.source.startswith(DID):
        problem = "its grant has ended, or its owner has removed it"
    state = problem if view.missing_chunks else "ready"
    return view.name, render.file_size(view.size_bytes), _files(view), render.short(view.digest), state


def _files(view: DataView) -> str:
    first, *others = view.paths
    return render.printable(first) + (f" and {len(others):,} more" if others else "")

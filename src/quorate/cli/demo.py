"""`quorate demo`: runs a private job on a local network, in a temporary folder.

It starts six processes with their own keys and stores, and runs a Python script over a CSV file on four providers.
It stops every process and removes the folder at the end, also after Ctrl-C or an error.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cyclopts import App

from quorate import errors
from quorate.cli import foreground, render
from quorate.cli.everywhere import PLAIN, OutputOptions
from quorate.cli.examples import example
from quorate.cli.help_pages import epilogue

if TYPE_CHECKING:
    from quorate.cli.onlookers import Onlooker
    from quorate.client.draft import Draft
    from quorate.model.outcome import Receipt
    from quorate.node.site.localnet import LocalNet
    from quorate.receipt.verify import ReceiptCheck

PROVIDERS = 4
RUNTIME = "python-small"
FOLDER, SCRIPT, TABLE = "sales", "sales.py", "sales.csv"
FOLDER_BYTES_MAX = 60
"""A socket's path has at most 107 bytes. This leaves room for the demo's own folder and the socket in it."""
ENDINGS = (signal.SIGTERM, signal.SIGHUP)

app = App(
    name="demo",
    help_epilogue=epilogue(
        "quorate demo",
        errors.WorldError,
        errors.PortTaken,
        errors.DiskFull,
        errors.PathTooLong,
        errors.UnsupportedMachine,
        errors.JobFailed,
        errors.RunTimeout,
        done="the job ran, its receipt is valid, nothing is left behind",
        others="12 the receipt is invalid",
    ),
)


@dataclass(frozen=True)
class Shown:
    """What the demo shows of the job."""

    job: str
    result: bytes
    plaintexts: tuple[bytes, ...]
    elapsed_ms: int
    receipt: Receipt


@app.default
def demo(*, output: OutputOptions = PLAIN) -> int:
    """Run a Python script over a CSV file on a local network, sealed, and verify the receipt."""
    from quorate.cli.verify import CODES
    from quorate.node.site import control, localnet

    began = time.monotonic()
    foreground.on_interruption("interrupted; the network is stopped and its folder is removed")
    tell = _Telling(quiet=output.json)
    with temporary_home() as home:
        _add_runtime(tell)
        tell.step(f"A local network: {PROVIDERS} providers, a ledger sequencer, your node")
        net = localnet.up(home, PROVIDERS, progress=tell.line)
        draft = _draft(tell)
        shown = foreground.run(lambda: _run(home, draft, tell))
        path = _keep_receipt(home, shown)
        stopped = control.down(home)
        tell.step(f"The receipt, verified offline: all {len(stopped)} processes are stopped")
        report = _verified(path, net, tell)
        parties = _parties(home, draft, shown, tell)
    took_ms = round(1000 * (time.monotonic() - began))
    if output.json:
        render.say_json(_plain(shown, net, report, parties) | {"took_ms": took_ms})
    tell.step(f"Done in {render.duration(took_ms)}. Nothing is running, and the network's files are removed.")
    tell.line("your own script: quorate localnet up, then quorate run script.py --file data.csv")
    if any(party.found for party in parties):
        raise errors.QuorateError("plaintext was found where it must not be", field="demo")
    return CODES[report.outcome]


class _Telling:
    """Prints progress, unless the output is JSON."""

    def __init__(self, quiet: bool) -> None:
        self.quiet = quiet

    def step(self, text: str) -> None:
        if not self.quiet:
            render.title(text)

    def line(self, text: str) -> None:
        if not self.quiet:
            render.say(f"   {text}")


def _add_runtime(tell: _Telling) -> None:
    from quorate.execute.runtimes.install import Installer
    from quorate.execute.runtimes.published import runtime_named
    from quorate.execute.runtimes.shelf import RuntimeShelf
    from quorate.node.roles.provider.memory import memory_available

    known, shelf = runtime_named(RUNTIME), RuntimeShelf()
    if not shelf.has(known):
        tell.step(f"$ quorate runtime add {RUNTIME}")
        foreground.run(lambda: Installer(shelf, known, tell.line).add(None, memory_available()))
        tell.line(f"it stays in {shelf.folder}")


def _draft(tell: _Telling) -> Draft:
    from quorate.client.drafting.run import RunRequest, builder_of

    tell.step(f"$ quorate run {SCRIPT} --file {TABLE}")
    with contextlib.chdir(example(FOLDER, SCRIPT).parent):
        return builder_of(RunRequest(program=SCRIPT, files=[TABLE], runtime=RUNTIME)).build()


async def _run(home: Path, draft: Draft, tell: _Telling) -> Shown:
    from quorate.cli import summary
    from quorate.cli.quoting import fitted_soon
    from quorate.cli.watching import ending, follow, passing_teller
    from quorate.client.client import aconnect
    from quorate.client.wording.ends import failed

    async with await aconnect(home) as client:
        draft, quote = await fitted_soon(client, draft)
        tell.line(f"sealed   {summary.sent_line(draft)}")
        tell.line(f"price    {summary.price_line(quote)}")
        job = await client.submit(draft)
        view = await follow(client, job, passing_teller(sys.stderr), settled=True)
        if error := ending(view) or failed(view, client.genesis.caps.limits):
            raise error
        result = await client.result(job)
        output, files = result.decrypt(), result.files()
        for line in output.decode().splitlines():
            tell.line(line)
        tell.line(f"done     {summary.end_line(view, ())}; new file {', '.join(files)}")
        plaintexts = (example(FOLDER, TABLE).read_bytes(), output, *files.values())
        return Shown(job, output, plaintexts, view.elapsed_ms, await client.receipt(job))


def _keep_receipt(home: Path, shown: Shown) -> Path:
    from quorate.cli.files_out import write_whole
    from quorate.receipt.verify import to_json

    path = home / "receipt.json"
    write_whole(path, to_json(shown.receipt), secret=False)
    return path


def _verified(path: Path, net: LocalNet, tell: _Telling) -> ReceiptCheck:
    from quorate.cli.verify import check_file

    report = check_file(path, net.network)
    tell.line(report.line)
    tell.line(f"{len(report.steps)} checks passed; they need only the file and the network id")
    tell.line(f"it names {len(report.trust)} things that you still trust; `quorate verify` shows them for your jobs")
    return report


def _parties(home: Path, draft: Draft, shown: Shown, tell: _Telling) -> list[Onlooker]:
    from quorate.cli.onlookers import onlookers, windows

    rows = [table.partition(b"\n")[2] for table in shown.plaintexts]  # titles are common words
    pieces = windows(rows, [draft.module])
    parties = onlookers(home, shown.receipt, pieces)
    files, keepers = sum(party.searched for party in parties), [party.party for party in parties if party.found]
    tell.step("Who kept your plaintext")
    found = f"FOUND at {', '.join(keepers)}" if keepers else "none was found"
    tell.line(f"searched {files} files of all {len(parties)} parties for pieces of the tables: {found}")
    given = [party.party for party in parties if party.was_given_key]
    tell.line(f"{len(given)} providers read it in memory while they ran the script; nobody else got the key")
    return parties


def _plain(shown: Shown, net: LocalNet, report: ReceiptCheck, parties: list[Onlooker]) -> dict[str, Any]:
    return {
        "network": net.network.hex(),
        "job": shown.job,
        "output": shown.result.decode(errors="replace"),
        "elapsed_ms": shown.elapsed_ms,
        "receipt": report.to_dict(),
        "parties": [asdict(party) for party in parties],
    }


@contextlib.contextmanager
def temporary_home() -> Iterator[Path]:
    """A new folder with a short path. At the end, also after Ctrl-C or SIGTERM, its processes are stopped and it is
    removed."""
    home = Path(tempfile.mkdtemp(prefix="quorate-", dir=_short_folder()))
    # A signal that is ignored stays ignored: `nohup` relies on it.
    endings = [number for number in ENDINGS if signal.getsignal(number) is not signal.SIG_IGN]
    before = {number: signal.signal(number, _as_interruption) for number in endings}
    try:
        yield home
    finally:
        # Signals do not interrupt the clean-up, which takes a second or two.
        ignored = signal.signal(signal.SIGINT, signal.SIG_IGN)
        try:
            _remove(home)
        finally:
            signal.signal(signal.SIGINT, ignored)
            for number, handler in before.items():
                signal.signal(number, handler)


def _remove(home: Path) -> None:
    from quorate.node.site import control

    with contextlib.suppress(errors.NoNetwork):
        control.down(home, purge=True)
    shutil.rmtree(home, ignore_errors=True)


def _short_folder() -> str:
    """The folder for temporary files, or /tmp if that folder's name is too long for the path of a socket."""
    usual = tempfile.gettempdir()
    return usual if len(os.fsencode(usual)) <= FOLDER_BYTES_MAX else "/tmp"


def _as_interruption(number: int, frame: object) -> None:
    raise KeyboardInterrupt

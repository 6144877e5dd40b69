"""`quorate demo`: runs a private job on a local network, in a temporary folder.
`market.py` and `products/clauses/cli/flood_demo.py` have the other stories.

It starts six processes with their own keys and stores, and runs a Python script over a CSV file on four providers.
It stops every process and removes the folder at the end, also after Ctrl-C or an error.
"""

from __future__ import annotations

import contextlib
import os
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli import foreground, render
from quorate.cli.demo.stage import Telling, temporary_home
from quorate.cli.examples import example
from quorate.cli.global_options import PLAIN, OutputOptions
from quorate.cli.help_pages import epilogue

if TYPE_CHECKING:
    from quorate.cli.plaintext_search import Onlooker
    from quorate.client.draft import Draft
    from quorate.model.outcome import Receipt
    from quorate.node.deployment.localnet import LocalNet
    from quorate.receipt.verify import ReceiptCheck

PROVIDERS = 4
RUNTIME = "python-small"
FOLDER, SCRIPT, TABLE = "sales", "sales.py", "sales.csv"

app = App(
    name="demo",
    help_epilogue=epilogue(
        "quorate demo\nquorate demo market\nquorate demo flood",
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
    from quorate.node.deployment import control, localnet

    began = time.monotonic()
    foreground.on_interruption("interrupted; the network is stopped and its folder is removed")
    tell = Telling(quiet=output.json)
    with temporary_home() as home:
        runtime = _best_runtime(tell)
        tell.step(f"A local network: {PROVIDERS} providers, a ledger for payments, your node")
        net = localnet.up(home, PROVIDERS, progress=tell.line)
        draft = _draft(runtime, tell)
        shown = foreground.run(lambda: _run(home, draft, tell))
        path = _keep_receipt(home, shown)
        stopped = control.down(home)
        tell.step(f"The receipt, verified offline: all {len(stopped)} processes are stopped")
        report = _verified(path, net, tell)
        parties = _parties(home, draft, shown, tell)
    took_ms = round(1000 * (time.monotonic() - began))
    if output.json:
        render.say_json(_plain(shown, net, report, parties) | {"runtime": runtime, "took_ms": took_ms})
    tell.step(f"Done in {render.duration(took_ms)}. Nothing is running, and the network's files are removed.")
    tell.line("your own script: quorate localnet up, then quorate run script.py --file data.csv")
    if any(party.found for party in parties):
        raise errors.QuorateError("plaintext was found where it must not be", field="demo")
    return CODES[report.outcome]


@app.command(
    help_epilogue=epilogue(
        "quorate demo market",
        errors.WorldError,
        errors.PortTaken,
        errors.DiskFull,
        errors.UnsupportedMachine,
        done="every scene went as told, and the money adds up",
    )
)
def market(*, output: OutputOptions = PLAIN) -> int:
    """Show the market on a local network: here and away, a function, an auction, a channel, and a jury."""
    from quorate.cli.demo.market import play

    began = time.monotonic()
    foreground.on_interruption("interrupted; the network is stopped and its folder is removed")
    tell = Telling(quiet=output.json)
    with temporary_home() as home:
        played = play(home, tell)
    took_ms = round(1000 * (time.monotonic() - began))
    if output.json:
        render.say_json(asdict(played) | {"took_ms": took_ms})
    tell.step(f"Done in {render.duration(took_ms)}. Nothing is running, and the network's files are removed.")
    return 0


@app.command(
    help_epilogue=epilogue(
        "quorate demo flood\nquorate demo flood -o flood.zip",
        errors.InvalidField,
        errors.MissingExtra,
        errors.WorldError,
        errors.PortTaken,
        errors.DiskFull,
        errors.UnsupportedMachine,
        done="the farmers were paid once, and the export is valid",
    )
)
def flood(
    *, out: Annotated[Path, Parameter(name=("--out", "-o"))] = Path("case.zip"), output: OutputOptions = PLAIN
) -> int:
    """Show a clause on a local network: rain starts two models, witnesses pay once, and an outsider checks the case.

    Parameters
    ----------
    out
        Where the export of the case stays. A file of this name is replaced.
    """
    from quorate.credentials.openvc import require_library
    from quorate.products.clauses.cli.flood_demo import play

    began, out = time.monotonic(), out.absolute()
    if out.is_dir() or not os.access(out.parent, os.W_OK):
        raise errors.InvalidField(f"{out} cannot be written", field="out", fix="name a file in a folder of yours")
    require_library()
    foreground.on_interruption("interrupted; the network is stopped and its folder is removed")
    tell = Telling(quiet=output.json)
    with temporary_home() as home:
        _add_runtime(tell)
        played = play(home, tell, out)
    took_ms = round(1000 * (time.monotonic() - began))
    if output.json:
        render.say_json(asdict(played) | {"took_ms": took_ms})
    tell.step(f"Done in {render.duration(took_ms)}. Nothing is running. Check the case yourself, on any machine:")
    tell.line(played.verify)
    return 0


def _best_runtime(tell: Telling) -> str:
    """Installs real CPython where this machine can jail it, and else one in WebAssembly."""
    from quorate.execute.native import machine
    from quorate.model.program import NATIVE

    if not machine.is_hidden():
        lack = machine.lack() or foreground.run(lambda: _try_native(tell))
        if not lack:
            return NATIVE
        tell.step(f"The script will run in {RUNTIME}, because {NATIVE} cannot run here")
        tell.line(lack)
    _add_runtime(tell)
    return RUNTIME


async def _try_native(tell: Telling) -> str:
    """Returns why it does not work, or nothing. The user's real providers do not begin to offer it."""
    from quorate.execute.native.install import install_root
    from quorate.execute.native.selftest import self_test
    from quorate.execute.native.store import NativeStore
    from quorate.execute.sandbox.supervisors import JailSupervisors

    store = NativeStore()
    try:
        if not store.has_root():
            tell.step("Python for the providers")
            await install_root(store, tell.line)
            tell.line(f"it stays in {store.folder}")
        with JailSupervisors() as supervisors:
            return await self_test(store, supervisors)
    except errors.QuorateError as fault:
        return str(fault)


def _add_runtime(tell: Telling) -> None:
    from quorate.execute.runtimes.install import Installer
    from quorate.execute.runtimes.published import runtime_named
    from quorate.execute.runtimes.store import RuntimeStore
    from quorate.node.roles.provider.memory import memory_available

    known, shelf = runtime_named(RUNTIME), RuntimeStore()
    if not shelf.has(known):
        tell.step(f"$ quorate runtime add {RUNTIME}")
        foreground.run(lambda: Installer(shelf, known, tell.line).add(None, memory_available()))
        tell.line(f"it stays in {shelf.folder}")


def _draft(runtime: str, tell: Telling) -> Draft:
    from quorate.client.drafting.run import RunRequest, builder_of

    tell.step(f"$ quorate run {SCRIPT} --file {TABLE}" + ("" if runtime == RUNTIME else f" --runtime {runtime}"))
    with contextlib.chdir(example(FOLDER, SCRIPT).parent):
        return builder_of(RunRequest(program=SCRIPT, files=[TABLE], runtime=runtime)).build()


async def _run(home: Path, draft: Draft, tell: Telling) -> Shown:
    from quorate.cli import summary
    from quorate.cli.progress import ending, follow, passing_teller
    from quorate.cli.quote import fitted_soon
    from quorate.client.client import aconnect
    from quorate.client.formatting.run_endings import failed

    async with await aconnect(home) as client:
        draft = (await fitted_soon(client, draft)).draft
        tell.line(f"sealed   {summary.sent_line(draft)}")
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


def _verified(path: Path, net: LocalNet, tell: Telling) -> ReceiptCheck:
    from quorate.cli.verify import check_file

    report = check_file(path, net.network)
    tell.line(report.line)
    tell.line(f"{len(report.steps)} checks passed; they need only the file and the network id")
    tell.line(f"it names {len(report.trust)} things that you still trust; `quorate verify` shows them for your jobs")
    return report


def _parties(home: Path, draft: Draft, shown: Shown, tell: Telling) -> list[Onlooker]:
    from quorate.cli.plaintext_search import onlookers, windows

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

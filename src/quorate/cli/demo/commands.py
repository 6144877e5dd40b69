"""`quorate demo`: runs a private job on a local network in a temporary directory.

The demo starts six processes with their own keys and stores, and runs a Python script over a CSV file on three
of four providers. It then packs the job into a bundle, which it verifies and reruns. All processes and files are
removed at the end, even after Ctrl-C or an error. The other demos are in `market.py` and in the `products` package.
"""

from __future__ import annotations

import contextlib
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cyclopts import App

from quorate import errors
from quorate.cli import products
from quorate.cli.demo.setup import Narrator, temporary_home
from quorate.cli.example_files import example
from quorate.cli.jobs.progress import ending, follow, transient_display
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.output_files import write_whole
from quorate.cli.verify.command import CODES, check_file
from quorate.client.formatting.run_endings import failed
from quorate.model.program import NATIVE

if TYPE_CHECKING:
    from quorate.cli.demo.command_runner import Prompt
    from quorate.cli.plaintext_search import Onlooker
    from quorate.client.draft import Draft
    from quorate.model.outcome import Receipt
    from quorate.node.deployment.localnet import LocalNet
    from quorate.receipt.verify import ReceiptCheck

PROVIDERS = 4
RUNTIME = "python-small"
FOLDER, SCRIPT, TABLE, BUNDLE = "sales", "sales.py", "sales.csv", "sales.zip"
_PACK = f"receipt --bundle {BUNDLE} --disclose {TABLE}"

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
        done="the job ran, its receipt is valid, and its bundle reruns",
        others="12 the receipt is invalid",
    ),
)


@dataclass(frozen=True)
class DemoJob:
    """The demo's finished job. `plaintexts` holds the unencrypted input and outputs, which no party may have stored."""

    job: str
    result: bytes
    plaintexts: tuple[bytes, ...]
    elapsed_ms: int
    receipt: Receipt


@app.default
def demo(*, output: OutputOptions = PLAIN) -> int:
    """Run a Python script as a private job on a local network, verify its receipt, and rerun its bundle."""
    from quorate.cli.demo.command_runner import Prompt
    from quorate.node.deployment import control, localnet

    began = time.monotonic()
    foreground.on_interruption("interrupted; the network was stopped and its directory was removed")
    narrator = Narrator(quiet=output.json)
    with temporary_home() as home:
        runtime = _install_runtime(narrator)
        narrator.step(f"A local network: {PROVIDERS} providers, a ledger for payments, your node")
        net = localnet.up(home, PROVIDERS, progress=narrator.line)
        draft = _build_draft(runtime, narrator)
        shown = foreground.run(lambda: _run(home, draft, narrator))
        path = _save_receipt(home, shown)
        prompt = Prompt(home, narrator)
        prompt.environment["QUORATE_WARM_SECONDS"] = "0"  # no process may outlive the demo
        prompt.quietly(_PACK)
        stopped = control.down(home)
        narrator.step(f"The receipt, verified offline: all {len(stopped)} processes are stopped")
        report = _verify_receipt(path, net, narrator)
        parties = _search_for_plaintext(home, draft, shown, narrator)
        bundle = _check_bundle(prompt, narrator)
    took_ms = round(1000 * (time.monotonic() - began))
    if output.json:
        render.say_json(
            _summarize(shown, net, report, parties) | {"runtime": runtime, "bundle": bundle, "took_ms": took_ms}
        )
    narrator.step(f"Done in {render.duration(took_ms)}. Nothing is running, and the network's files are removed.")
    narrator.line("your own script: quorate localnet up, then quorate run script.py --file data.csv")
    if any(party.found for party in parties):
        raise errors.QuorateError(
            "the job's unencrypted data was found in the files of a party that must not have it", field="demo"
        )
    return CODES[report.outcome]


@app.command(
    help_epilogue=epilogue(
        "quorate demo market",
        errors.WorldError,
        errors.PortTaken,
        errors.DiskFull,
        errors.UnsupportedMachine,
        done="every step succeeded, and the money adds up",
    )
)
def market(*, output: OutputOptions = PLAIN) -> int:
    """Demonstrate the market on a local network: local and bought jobs, a function, an auction, a payment channel and a
    jury.
    """
    from quorate.cli.demo.market import play

    began = time.monotonic()
    foreground.on_interruption("interrupted; the network was stopped and its directory was removed")
    narrator = Narrator(quiet=output.json)
    with temporary_home() as home:
        played = play(home, narrator)
    took_ms = round(1000 * (time.monotonic() - began))
    if output.json:
        render.say_json(asdict(played) | {"took_ms": took_ms})
    narrator.step(f"Done in {render.duration(took_ms)}. Nothing is running, and the network's files are removed.")
    return 0


for story in products.DEMOS:
    app.command(story.import_path(products.PACKAGE), name=story.name, help=story.help)


def _install_runtime(narrator: Narrator) -> str:
    """Install a Python runtime and return its name: native CPython if it can be jailed here, or else WebAssembly."""
    from quorate.execute.native import host_requirements

    if not host_requirements.is_hidden():
        problem = host_requirements.lack() or foreground.run(lambda: _try_native(narrator))
        if not problem:
            return NATIVE
        narrator.step(f"The script will run in {RUNTIME}, because {NATIVE} cannot run here")
        narrator.line(str(problem))
    add_runtime(narrator)
    return RUNTIME


async def _try_native(narrator: Narrator) -> str:
    """Install and test the native runtime without offering it to others. Return why it fails, or "" if it works."""
    from quorate.execute.native.install import install_root
    from quorate.execute.native.selftest import self_test
    from quorate.execute.native.store import NativeStore
    from quorate.execute.sandbox.supervisors import JailSupervisors

    store = NativeStore()
    try:
        if not store.is_installed():
            narrator.step("Python for the providers")
            await install_root(store, narrator.line)
            narrator.line(f"it stays in {store.folder}")
        with JailSupervisors() as supervisors:
            return await self_test(store, supervisors)
    except errors.QuorateError as error:
        return str(error)


def add_runtime(narrator: Narrator) -> None:
    from quorate.execute.limits.machine_memory import memory_available
    from quorate.execute.runtimes.install import Installer
    from quorate.execute.runtimes.published import runtime_named
    from quorate.execute.runtimes.store import RuntimeStore

    known, store = runtime_named(RUNTIME), RuntimeStore()
    if not store.has(known):
        narrator.step(f"$ quorate runtime add {RUNTIME}")
        foreground.run(lambda: Installer(store, known, narrator.line).add(None, memory_available()))
        narrator.line(f"it stays in {store.folder}")


def _build_draft(runtime: str, narrator: Narrator) -> Draft:
    from quorate.client.drafting.request_to_job import RunRequest, builder_of

    narrator.step(f"$ quorate run {SCRIPT} --file {TABLE}" + ("" if runtime == RUNTIME else f" --runtime {runtime}"))
    with contextlib.chdir(example(FOLDER, SCRIPT).parent):
        # With `is_uploaded`, the job ignores the example's real path, which may be hidden and so unfit for a bundle.
        return builder_of(RunRequest(program=SCRIPT, files=[TABLE], runtime=runtime, is_uploaded=True)).build()


async def _run(home: Path, draft: Draft, narrator: Narrator) -> DemoJob:
    from quorate.cli.jobs import run_summary
    from quorate.cli.jobs.quote import fitted_soon
    from quorate.client.client import aconnect

    async with await aconnect(home) as client:
        draft = (await fitted_soon(client, draft)).draft
        narrator.line(f"sealed   {run_summary.sent_line(draft)}")
        job = await client.submit(draft)
        view = await follow(client, job, transient_display(sys.stderr), settled=True)
        if error := ending(view) or failed(view, client.genesis.caps.limits):
            raise error
        result = await client.result(job)
        output, files = result.decrypt(), result.files()
        for line in output.decode().splitlines():
            narrator.line(line)
        narrator.line(f"done     {run_summary.end_line(view, ())}; new file {', '.join(files)}")
        plaintexts = (example(FOLDER, TABLE).read_bytes(), output, *files.values())
        return DemoJob(job, output, plaintexts, view.elapsed_ms, await client.receipt(job))


def _save_receipt(home: Path, shown: DemoJob) -> Path:
    from quorate.receipt.verify import to_json

    path = home / "receipt.json"
    write_whole(path, to_json(shown.receipt), secret=False)
    return path


def _verify_receipt(path: Path, net: LocalNet, narrator: Narrator) -> ReceiptCheck:
    report = check_file(path, net.network)
    narrator.line(report.line)
    narrator.line(f"{len(report.steps)} checks passed; they need only the file and the network id")
    narrator.line(
        f"it names {len(report.trust)} things that you still trust; `quorate verify` shows them for your jobs"
    )
    return report


def _search_for_plaintext(home: Path, draft: Draft, shown: DemoJob, narrator: Narrator) -> list[Onlooker]:
    from quorate.cli.plaintext_search import onlookers, windows

    rows = [table.partition(b"\n")[2] for table in shown.plaintexts]  # The header row has only common words.
    pieces = windows(rows, [draft.module])
    parties = onlookers(home, shown.receipt, pieces)
    files, holders = sum(party.searched for party in parties), [party.party for party in parties if party.found]
    narrator.step("Who kept your plaintext")
    found = f"FOUND at {', '.join(holders)}" if holders else "none was found"
    narrator.line(f"searched {files} files of all {len(parties)} parties for pieces of the tables: {found}")
    given = [party.party for party in parties if party.was_given_key]
    narrator.line(f"{len(given)} providers read it in memory while they ran the script; nobody else got the key")
    return parties


def _check_bundle(prompt: Prompt, narrator: Narrator) -> dict[str, Any]:
    """Verify and rerun the bundle, and return a summary. Raise WorldError if it is invalid or the output differs."""
    narrator.step(f"For readers: quorate {_PACK} has packed script, table, result and receipt")
    checked = prompt.asked(f"verify {BUNDLE}")
    narrator.line(f"$ quorate verify {BUNDLE}")
    narrator.line(f"  {checked['line']}")
    prompt.show(f"rerun {BUNDLE}", expect="same")
    return {"id": checked["bundle"], "outcome": checked["outcome"], "rerun": prompt.typed[-1]["output"].strip()}


def _summarize(shown: DemoJob, net: LocalNet, report: ReceiptCheck, parties: list[Onlooker]) -> dict[str, Any]:
    return {
        "network": net.network.hex(),
        "job": shown.job,
        "output": shown.result.decode(errors="replace"),
        "elapsed_ms": shown.elapsed_ms,
        "receipt": report.to_dict(),
        "parties": [asdict(party) for party in parties],
    }

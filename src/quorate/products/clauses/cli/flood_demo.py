"""`quorate demo flood`: runs the commands of an *office* (an agent's owner), of the *authorities* that sign its clause,
and of its witnesses, and shows their output. Each command and each witness is a process. In the demo, all parties share
one machine and one key directory."""

from __future__ import annotations

import contextlib
import os
import shlex
import subprocess
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.demo.command_runner import COMMAND_S_MAX, QUORATE, Prompt
from quorate.cli.demo.commands import add_runtime
from quorate.cli.demo.setup import Narrator, temporary_home
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.default_names import require_unused
from quorate.cli.terminal.output_files import write_whole
from quorate.client.blocking import connect
from quorate.client.keys.keyring import pseudonym_keyring
from quorate.credentials.sd_jwt_library import require_library
from quorate.home.config import TcpListener
from quorate.market.amount_formatting import in_credits
from quorate.node.deployment import control, localnet
from quorate.node.deployment.configs import Switches
from quorate.node.listen_addresses import LOOPBACK, kept_or_free
from quorate.products.clauses.cli.templates import TEMPLATES

REGIONS = ("TG", "TG", "TG", "TG", "GH", "")
"""The regions that the ministry certifies for provider-1 to provider-6. The last provider gets no credential."""
WITNESSES = TEMPLATES["flood"].witnesses
APPROVALS = 2  # of the witnesses, which the template's cover needs
LOSS_MICRO = 412_000  # the payout that the demo expects the farmers to receive
WITNESS_POLICY = """\
policy = "witness"
version = 1

[[rule]]
name = "three operators agree on each step"
allow = "job.replicas >= 3"
"""
TRUST_LINES = ("What you still trust", "- ", "  ")  # the beginnings of the lines of `verify` that the demo omits
PAUSE_S, STOP_S = 0.2, 5


@dataclass(frozen=True)
class FloodPlayed:
    """The demo's result: each command with its output, each witness's output, and how to verify the export."""

    commands: list[dict[str, str]]
    witnesses: dict[str, list[str]]
    paid_micro: int
    file: str
    network: str
    log_key: str
    verify: str


app = App(
    name="flood",
    help_epilogue=epilogue(
        "quorate demo flood\nquorate demo flood -o flood.zip",
        errors.InvalidField,
        errors.MissingExtra,
        errors.WorldError,
        errors.PortTaken,
        errors.DiskFull,
        errors.UnsupportedMachine,
        done="the farmers were paid once, and the export is valid",
    ),
)


@app.default
def flood(*, out: Annotated[Path | None, Parameter(name=("--out", "-o"))] = None, output: OutputOptions = PLAIN) -> int:
    """
    Parameters
    ----------
    out
        The file to write the export of the case to (default: case.zip, unless that exists).
    """

    if out is None:
        out = Path("case.zip")
        require_unused(out)
    began, out = time.monotonic(), out.absolute()
    if out.is_dir() or not os.access(out.parent, os.W_OK):
        raise errors.InvalidField(
            f"the file {out} cannot be written", field="out", fix="pass a file in a directory that you can write to"
        )
    require_library()
    foreground.on_interruption("interrupted; the network is stopped and its directory is removed")
    narrator = Narrator(quiet=output.json)
    with temporary_home() as home:
        add_runtime(narrator)
        played = play(home, narrator, out)
    took_ms = round(1000 * (time.monotonic() - began))
    if output.json:
        render.say_json(asdict(played) | {"took_ms": took_ms})
    narrator.step(f"Done in {render.duration(took_ms)}. Nothing is running. Check the case yourself, on any machine:")
    narrator.line(played.verify)
    return 0


def play(home: Path, narrator: Narrator, out: Path) -> FloodPlayed:
    """Run the demo on a new local network under `home`. Raise WorldError if a step has an unexpected result."""
    prompt = Prompt(home, narrator)
    narrator.step(f"A local network with {len(REGIONS)} providers. The office writes a clause")
    address = _free_address()
    net = localnet.up(home, len(REGIONS), switches=Switches(door=TcpListener(address)))
    prompt.show("clause new flood", without=("next: ", "after publishing", "  quorate witness"))
    prompt.show("clause check flood.toml --try events.jsonl", expect="good; ")
    _issue_credentials(prompt)
    _publish_rules(prompt)
    key = prompt.quietly("audit key").strip()
    with _run_witnesses(prompt, f"http://{address}", key):
        case = _run_case(prompt)
        # A witness prints its approval only when it has the receipt, which can be after the payment.
        _wait_for_witnesses(prompt, "approved ", APPROVALS)
        outputs = {name: _report_witness(prompt, name) for name in WITNESSES}
        paid_micro = _resend_event(prompt, case)
    narrator.step("The office exports the case")
    prompt.show(f"case export {case} -o case.zip --disclose loss.output", without=("quorate verify", "check "))
    stopped = control.down(home)
    narrator.step(f"An auditor checks it. All {len(stopped)} processes are stopped")
    trust = f"--network-id {net.network.hex()} --log-key {key}"
    prompt.show(f"verify case.zip {trust}", expect="valid: rain -> flood -> loss -> payment", without=TRUST_LINES)
    narrator.line("it also lists what you still trust: the authorities, the feed, the witnesses, and the sealed input")
    write_whole(out, (prompt.folder / "case.zip").read_bytes(), secret=False, field="out")
    verify = f"quorate verify {shlex.quote(out.name if out.parent == Path.cwd() else str(out))} {trust}"
    return FloodPlayed(prompt.typed, outputs, paid_micro, str(out), net.network.hex(), key, verify)


def _free_address() -> str:
    """Return a free loopback address for the node's TCP listener, which the witnesses use without a token."""
    return kept_or_free(LOOPBACK, [""])[0]


def _issue_credentials(prompt: Prompt) -> None:
    prompt.narrator.step("The ministry certifies where the providers are. Each shows its region, and hides its owner")
    prompt.quietly("credential issuer --web did:web:ministry.example --as ministry")
    for number, region in enumerate(REGIONS, 1):
        if region:
            claims = f"--claim region={region} --claim owner=owner-{number}"
            issue = f"credential issue node provider-{number} {claims} -o {number}.jwt --as ministry"
            typed = partial(prompt.show, without=("node ", "issuer ", "until ")) if number == 1 else prompt.quietly
            typed(issue)
            typed(f"credential present {number}.jwt --claim region")
    prompt.narrator.line(
        "and so on: provider-1 to provider-4 are in TG, provider-5 in GH; provider-6 has no credential"
    )


def _publish_rules(prompt: Prompt) -> None:
    prompt.narrator.step("Two of three authorities sign the clause and the policy")
    for group, file in (("clause", "flood.toml"), ("policy", "policy.toml")):
        for authority in ("office", "insurer"):
            prompt.show(f"{group} sign {file} --as {authority}")
        prompt.show(f"{group} publish {file}", expect="stands")


@contextlib.contextmanager
def _run_witnesses(prompt: Prompt, url: str, key: str) -> Iterator[None]:
    prompt.narrator.step("Three witnesses follow the log, each with its own key and account")
    (prompt.folder / "witness.toml").write_text(WITNESS_POLICY)
    with contextlib.ExitStack() as running:
        for name in WITNESSES:
            command = f"witness follow {url} --as {name} --clause flood.toml --policy witness.toml"
            prompt.narrator.line(f"$ quorate {command} --log-key KEY &")
            with _log_path(prompt, name).open("wb") as log:
                child = subprocess.Popen(
                    [*QUORATE, *shlex.split(command), "--log-key", key],
                    cwd=prompt.folder,
                    env=prompt.environment,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                )
            running.callback(_stop, child)
        _wait_for_witnesses(prompt, "cosigned ", len(WITNESSES))
        yield


def _stop(child: subprocess.Popen[bytes]) -> None:
    child.terminate()
    try:
        child.wait(STOP_S)
    except subprocess.TimeoutExpired:
        child.kill()
        child.wait()


def _log_path(prompt: Prompt, name: str) -> Path:
    return prompt.folder / f"{name}.txt"


def _read_log(prompt: Prompt, name: str) -> list[str]:
    return _log_path(prompt, name).read_text().splitlines() or ["nothing"]


def _wait_for_witnesses(prompt: Prompt, prefix: str, count: int) -> None:
    """Wait until `count` witnesses have printed a line that starts with `prefix`."""
    deadline = time.monotonic() + COMMAND_S_MAX
    while True:
        logs = {name: _read_log(prompt, name) for name in WITNESSES}
        late = {name: lines[-1] for name, lines in logs.items() if not any(one.startswith(prefix) for one in lines)}
        if len(WITNESSES) - len(late) >= count:
            return
        for name, last_line in late.items():
            if last_line.startswith("quorate: error") or time.monotonic() > deadline:
                raise errors.WorldError(
                    f"the witness {name} failed or timed out; its last line was: {last_line}",
                    field="demo",
                    fix="report this as a bug",
                )
        time.sleep(PAUSE_S)


def _report_witness(prompt: Prompt, name: str) -> list[str]:
    lines = _read_log(prompt, name)
    summary = next((line for line in lines if line.startswith("approved ")), "was not needed: two had agreed first")
    prompt.narrator.line(f"{name:<14} {summary}")
    return lines


def _run_case(prompt: Prompt) -> str:
    prompt.narrator.step("It rains")
    prompt.show("event send rain.json --as met-office", expect="started")
    case: str = prompt.asked("case list")["cases"][0]["short"]
    prompt.show(f"case show {case} --watch", expect=f"{in_credits(LOSS_MICRO)} to farmers-fund, once")
    return case


def _resend_event(prompt: Prompt, case: str) -> int:
    """Resend the event, check that the farmers were paid only once, and return their balance."""
    prompt.narrator.step("The same event comes again, and starts nothing")
    prompt.show("event send rain.json --as met-office", expect=f"known: case {case}")
    with connect(prompt.home) as client:
        farmers = client.account(pseudonym_keyring(prompt.home, "farmers-fund").identity().node_id.hex())
    prompt.narrator.line(f"the ledger says: farmers-fund has {in_credits(farmers.balance_micro)}")
    if farmers.balance_micro != LOSS_MICRO:
        raise errors.QuorateError(
            f"the flood demo failed: the farmers have {in_credits(farmers.balance_micro)} instead of the expected "
            f"{in_credits(LOSS_MICRO)}",
            field="demo",
        )
    return farmers.balance_micro

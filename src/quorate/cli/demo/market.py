"""`quorate demo market`: runs the commands of a buyer and of operators, and prints their output.

Each command runs as a subprocess, as it would from a shell. The demo injects two failures without a visible command: it
suspends the sequencer for a while, and it replaces one provider with one that returns wrong results.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from quorate import errors
from quorate.cli.demo.command_runner import Prompt
from quorate.cli.demo.lying_provider import start_liar
from quorate.cli.demo.setup import Narrator
from quorate.cli.example_files import example
from quorate.cli.terminal.render import short
from quorate.client.blocking import connect
from quorate.crypto.signing import node_id
from quorate.home.config import load_genesis
from quorate.home.processes import recorded
from quorate.market.amount_formatting import in_credits
from quorate.market.bonds import BOND_PER_PAY
from quorate.node.deployment import control, localnet
from quorate.node.deployment.configs import Switches
from quorate.node.deployment.new_network import FOUNDING

OPERATORS = ("acme", "blue", "cobalt", "dune")
"""The operators of provider-1 to provider-4."""
RUN = "run reverse.wasm --input word.txt --fuel 1e8"
WORD = "tekram"  # the input of reverse.wasm: "market" backwards
REPORTS = {"may.txt": "The river rose, and the flood came.\n", "june.txt": "The river fell again.\n"}
LEDGER_AWAY_S = 20  # how long the sequencer stays suspended
PAUSE_S = 0.5


@dataclass(frozen=True)
class Played:
    """The outcome of the demo: the displayed commands with their output, and the final job count and money totals."""

    commands: list[dict[str, str]]
    jobs_without_ledger: int
    channel_paid_micro: int
    genesis_micro: int  # the total of the founding accounts at genesis
    held_micro: int  # their total at the end, including stakes and channels
    burnt_micro: int


def play(home: Path, narrator: Narrator) -> Played:
    """Run the demo on a new network under `home`. Raise WorldError if a step fails or has unexpected output."""
    prompt = Prompt(home, narrator)
    _write_inputs(prompt.folder)
    _show_local_and_remote(prompt)
    _show_function(prompt)
    _show_auction(prompt)
    jobs, paid_micro = _show_channel(prompt)
    burnt_micro = _show_jury(prompt)
    return Played(prompt.typed, jobs, paid_micro, *_audit(prompt, burnt_micro), burnt_micro)


def _write_inputs(folder: Path) -> None:
    (folder / "reports").mkdir()
    shutil.copy(example("guests", "reverse.wasm"), folder)
    (folder / "word.txt").write_text(f"\n{WORD}")
    for name, text in REPORTS.items():
        (folder / "reports" / name).write_text(text)


def _show_local_and_remote(prompt: Prompt) -> None:
    prompt.narrator.step(f"A local network with four providers: {', '.join(OPERATORS)}. Your node is a server")
    founding = FOUNDING._replace(operators=OPERATORS)
    localnet.up(prompt.home, len(OPERATORS), founding=founding, switches=Switches(runs_jobs=True))
    prompt.show(RUN, expect="here, free")
    prompt.narrator.step("The same command, after restarting your node in class Minimal, like a small board")
    control.down(prompt.home)
    localnet.up(prompt.home, switches=Switches(device_class="Minimal"))
    prompt.show(RUN, expect="3 of 3 agree")


def _show_function(prompt: Prompt) -> None:
    prompt.narrator.step("The providers sell a function by the minute. You send no program")
    prompt.show("function add search --per-minute 600")
    prompt.show('run search "river AND flood" --dir reports', expect="may.txt")


def _show_auction(prompt: Prompt) -> None:
    prompt.narrator.step("An auction: the lowest sealed bid wins")
    for process, floor in (("provider-2", 5), ("provider-3", 2)):
        prompt.show(f"node price --of {process} --floor {floor}", without=("price ", "rule "))
    prompt.show(f"{RUN} --buy auction --proof trust", expect="at cobalt")


def _show_channel(prompt: Prompt) -> tuple[int, int]:
    """Run jobs over a payment channel while the sequencer is suspended. Return their number and their total cost."""
    before_micro = _fetch_balance(prompt.home)
    prompt.narrator.step(f"A channel: paid jobs go on while the sequencer is stopped for {LEDGER_AWAY_S} s")
    prompt.show("channel open provider-1 100000")
    with _frozen(prompt.home, "sequencer"):
        until = time.monotonic() + LEDGER_AWAY_S
        jobs = 1
        prompt.show(f"{RUN} --proof trust", expect="at acme")
        while time.monotonic() < until:
            prompt.quietly(f"{RUN} --proof trust")
            jobs += 1
            time.sleep(PAUSE_S)
    prompt.narrator.line(f"{jobs} such jobs were run and paid. Now the sequencer is back")
    prompt.show("channel close provider-1", expect="has ended")
    return jobs, before_micro - _fetch_balance(prompt.home)


def _fetch_balance(home: Path) -> int:
    with connect(home) as client:
        return client.account().balance_micro


@contextlib.contextmanager
def _frozen(home: Path, name: str) -> Iterator[None]:
    """Suspend the process `name` during the block. Killing it would make the supervisor restart it at once."""
    pid = next(process.pid for process in recorded(home) if process.name == name)
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def _show_jury(prompt: Prompt) -> int:
    """Dispute a wrong result. Return the burnt amount: the stake that the liar loses beyond the network's bond."""
    prompt.narrator.step("dune begins to lie. Anybody may have a public result judged by a jury")
    start_liar(prompt.home, "provider-4")
    prompt.show(f"{RUN} --public --proof trust --operators dune", expect="a lie")
    job = prompt.asked("status")["job"]
    prompt.show(f"dispute {short(job)}", expect="refuted")
    prompt.show("account --of provider-4", expect="refuted")
    with connect(prompt.home) as client:
        return max(0, BOND_PER_PAY * client.status(job).paid_micro - client.genesis.bond_micro)


def _audit(prompt: Prompt, burnt_micro: int) -> tuple[int, int]:
    """Check that the money adds up. Return the totals of the founding accounts at genesis and now."""
    founders = load_genesis(prompt.home).accounts
    given = sum(account.balance_micro + account.stake_micro for account in founders)
    with connect(prompt.home) as client:
        accounts = [client.account(node_id(account.bundle).hex()) for account in founders]
    free, staked = sum(one.balance_micro for one in accounts), sum(one.stake_micro for one in accounts)
    held = free + staked + sum(one.channels_micro for one in accounts)
    prompt.narrator.step("Every credit is accounted for")
    prompt.narrator.line(
        f"{len(accounts)} accounts have {in_credits(free, unit=False)} available and {in_credits(staked, unit=False)} "
        f"staked: {in_credits(held)}"
    )
    burnt = in_credits(burnt_micro)
    prompt.narrator.line(f"the network was created with {in_credits(given)}, and has burnt {burnt} of the liar's stake")
    if held + burnt_micro != given:
        raise errors.QuorateError(
            f"the accounts have {in_credits(held)} in total, but the network was created with {in_credits(given)}; "
            "this is a bug in Quorate",
            field="demo",
        )
    return given, held

"""On twelve providers, of which three lie and four sleep, the default check gives plain results although the node ends.

Five honest operators are no majority, so each job in which a liar is asked must wait for the sleepers.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.e2e.jobs.test_batch_under_kills import PATIENCE_S, has_open_escrow, kill_at_work
from tests.e2e.jobs.test_batches import kill_feeder
from tests.e2e.jobs.test_confirm import flat, set_way
from tests.e2e.jobs.test_sweeps import write_image
from tests.support import typescript
from tests.support.commands import quorate
from tests.support.long_mode import sample
from tests.support.networks import rogue_provider
from tests.support.networks.network import QUICK_REFUNDS, Network, running, until
from tests.support.programs.guests import REVERSE
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write
from tests.support.repository import ROOT

from quorate import Quorate
from quorate.client.batches.records import Batch, find_batch
from quorate.model.program import NATIVE
from quorate.model.responses.views import JobView
from quorate.node.deployment.configs import Switches

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not shutil.which("go") or not shutil.which("npm"), reason="needs Go 1.27 and Node 26"),
]

SEEDS = [str(seed) for seed in range(1, sample(6, large=200) + 1)]
LIARS = (2, 7, 11)
SLEEPERS = (1, 5, 8, 12)
ATTEMPTS_MAX = 12
"""About one job in seven asks no liar. It then ends without the sleepers, and its command is repeated."""
PROGRAMS = {
    "draw.py": "import random, sys\nprint(random.Random(int(sys.argv[1])).random())\n",
    "square.sh": 'echo "$1 squared is $(($1 * $1))"; echo $(($1 * $1)) > square.txt\n',
}


class Entrance(NamedTuple):
    """A command that runs one job, the `plain` command that it must equal, and the `file` that both write."""

    command: Sequence[str | Path]
    plain: Sequence[str]
    file: str


class Call(NamedTuple):
    entrance: Entrance
    folder: Path
    process: subprocess.Popen[bytes]
    job: str


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    entry = (rogue_provider.__file__,)
    with (
        native_visible("python-small"),
        running(12, windows=QUICK_REFUNDS, switches=Switches(containers=True), provider_entry=entry) as started,
    ):
        set_way(started, "job_colluder", *LIARS)
        for number in SLEEPERS:
            os.kill(started.process(f"provider-{number}").pid, signal.SIGTERM)
        until(lambda: not any(started.alive(f"provider-{number}") for number in SLEEPERS), 60)
        yield started


@pytest.fixture
def entrances(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Entrance]:
    """Fill the working directory with the programs. Those of TypeScript and Go are the examples of their SDKs."""
    monkeypatch.chdir(shutil.copytree(ROOT / "examples" / "sales", tmp_path / "programs"))
    write(PROGRAMS)
    write_image()
    typescript.build()
    subprocess.run(["go", "build", "-o", tmp_path / "from-go", "./example"], cwd=ROOT / "sdk" / "go", check=True)
    shell, sales = ("sh", "square.sh", "7"), ((sys.executable, "sales.py"), "by_region.csv")
    return [
        Entrance(
            (sys.executable, "-m", "quorate", "run", "--container", "tool.tar", "--", *shell), shell, "square.txt"
        ),
        Entrance(("node", typescript.SDK / "example" / "sales.mjs"), *sales),
        Entrance((tmp_path / "from-go",), *sales),
    ]


@pytest.fixture
def cleanup() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as stack:
        yield stack


def name_operators(numbers: Sequence[int]) -> set[str]:
    return {f"operator-{number}" for number in numbers}


def is_disputed(view: JobView) -> bool:
    """Return whether everybody who is awake has replied, and the job waits for exactly the sleepers."""
    return view.replied == 12 - len(SLEEPERS) and set(view.awaited) == name_operators(SLEEPERS)


def rule_out_lucky_lies(network: Network, client: Quorate) -> str:
    """Open a job that a liar leads, and that only the sleepers can confirm.

    One in 55 draws for a lying lead begins with its two accomplices, as the printed odds allow, which would fail this
    test by chance. While this job is open, such a result has to wait as well."""
    operators = ",".join(name_operators([LIARS[0], *SLEEPERS]))
    job = quorate(network.home, "submit", "--operators", operators, str(REVERSE)).stdout.strip()
    until(lambda: (view := client.status(job)).replied == 1 and view.awaited, PATIENCE_S, 0.2)
    return job


def start_call(entrance: Entrance, client: Quorate, cleanup: contextlib.ExitStack) -> Call:
    """Start the command in a directory of its own, and wait until its job has ended or is disputed."""
    known = {view.job for view in client.list()}
    folder = shutil.copytree(".", Path.cwd().with_name(f"call-{len(known)}"))
    with (folder / "printed").open("wb") as printed:
        process = subprocess.Popen(entrance.command, cwd=folder, stdin=subprocess.DEVNULL, stdout=printed)
    cleanup.enter_context(process)
    cleanup.callback(process.kill)

    def find_job() -> JobView | None:
        assert not process.poll(), entrance
        return next((view for view in client.list() if view.job not in known), None)

    job = until(find_job, PATIENCE_S, 0.2).job
    until(lambda: (view := client.status(job)).ended or is_disputed(view), PATIENCE_S, 0.2)
    return Call(entrance, folder, process, job)


def call_until_disputed(entrance: Entrance, client: Quorate, cleanup: contextlib.ExitStack) -> Iterator[Call]:
    for _ in range(ATTEMPTS_MAX):
        yield (call := start_call(entrance, client, cleanup))
        if is_disputed(client.status(call.job)):
            return
    pytest.fail("no liar was asked")


def require_plain_result(call: Call) -> None:
    assert call.process.wait(PATIENCE_S) == 0, call.entrance
    plain = subprocess.check_output(call.entrance.plain)
    printed = (call.folder / "printed").read_bytes()
    assert printed.startswith(plain), call.entrance
    # The examples of the SDKs go on with the vote, and with the verdict on their receipt.
    after = printed.removeprefix(plain).splitlines()
    assert not after or (len(after) == 2 and after[1].startswith(b"valid: success")), printed
    assert (call.folder / call.entrance.file).read_bytes() == Path(call.entrance.file).read_bytes()


def submit_batch(network: Network, cleanup: contextlib.ExitStack) -> Batch:
    done = quorate(network.home, "submit", "--seeds", f"1-{len(SEEDS)}", "draw.py", "{}", timeout_s=PATIENCE_S)
    assert "If 3 of the 12 operators here collude" in flat(done.stderr), done
    cleanup.callback(quorate, network.home, "cancel", done.stdout.strip())
    return find_batch(done.stdout.strip(), network.home)


def list_native_jobs(client: Quorate) -> list[JobView]:
    """Return the jobs of the batch. The scripts of the SDKs run in WebAssembly."""
    return [view for view in client.list(1000) if view.kind == NATIVE]


def test_every_entrance_waits_for_the_sleepers_and_equals_its_plain_run(
    network, client, entrances, cleanup, monkeypatch
):
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    before_micro = network.book().balance_micro(client.parties.requester)
    first = rule_out_lucky_lies(network, client)
    calls = [call for entrance in entrances for call in call_until_disputed(entrance, client, cleanup)]
    batch = submit_batch(network, cleanup)
    until(lambda: any(map(is_disputed, list_native_jobs(client))), PATIENCE_S, 0.5)
    disputed = [view.job for view in client.list(1000) if is_disputed(view)]
    assert len(disputed) > len(entrances)

    kill_feeder(batch)
    network.kill("node")
    network.respawn("node")
    until(lambda: all(is_disputed(client.status(job)) for job in disputed), PATIENCE_S, 0.5)
    assert "resumed" in quorate(network.home, "status", batch.id).stderr
    sleepers = ", ".join(sorted(name_operators(SLEEPERS)))
    waiting = f"waiting for operators to return ({sleepers};"
    # A restarted node does not know who sleeps, so for some seconds the job may show that it has asked them.
    until(lambda: waiting in flat(quorate(network.home, "status", disputed[-1]).stdout), 60, 0.5)
    until(lambda: sleepers in batch.read_progress().waits_for, 60, 0.5)
    assert not any(map(network.book().settlements_of, disputed))
    for call in (call for call in calls if call.job in disputed):
        assert (call.process.poll(), (call.folder / "printed").read_bytes()) == (None, b""), call.entrance

    for number in SLEEPERS:
        network.respawn(f"provider-{number}", (rogue_provider.__file__,))
    until(lambda: client.status(first).ended, PATIENCE_S, 0.1)
    kill_at_work(network, "node", lambda: has_open_escrow(network))
    network.respawn("node")

    for call in calls:
        require_plain_result(call)
    until(lambda: batch.read_progress().is_over, PATIENCE_S, 0.5)
    assert quorate(network.home, "result", batch.id).returncode == 0
    for seed in SEEDS:
        plain = subprocess.check_output([sys.executable, "draw.py", seed])
        assert Path("elements", seed, "printed-output.txt").read_bytes() == plain
    assert not list(Path("elements").glob("*/*.1.*"))

    views = client.wait_all([view.job for view in client.list(1000)])
    assert all(set(view.outvoted) == name_operators(LIARS) for view in views if view.job in disputed)
    assert {view.proof for view in views} == {"confirm"}
    progress, book = batch.read_progress(), network.book()
    assert {note.split()[0] for note in progress.notes if "was outvoted" in note} == name_operators(LIARS)
    assert len(batch.read_payments()) == len(list_native_jobs(client)) == len(SEEDS)
    assert progress.paid_micro == sum(view.paid_micro for view in list_native_jobs(client))
    assert sum(view.paid_micro for view in views) == before_micro - book.balance_micro(client.parties.requester)
    liars = {network.ids[f"provider-{number}"] for number in LIARS}
    assert not any(liars & book.paid(view.job).keys() for view in views)

"""What scripts have, in the runtime native on a network of four providers, and when they stay in WebAssembly."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support import commands
from tests.support.networks.network import Network, running, until
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write
from tests.support.programs.wheels import install, needing, wheel

import quorate
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.local.local_run import run_here
from quorate.errors import CohortTooLarge, ContradictoryOptions, IdempotencyConflict, JobCancelled, MissingPackage
from quorate.execute.native import host_requirements
from quorate.model.units import HOUR_MS

pytestmark = pytest.mark.slow

EITHER = "import acme, sys\nprint(sys.platform)"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with native_visible("python-small"), running(4) as started:
        yield started


@pytest.fixture(autouse=True)
def _at_home(network, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    install("acme", {"acme.py": ""})


def typed(network: Network, line: str):
    done = commands.quorate(network.home, *line.split())
    assert done.returncode == 0, done.stderr
    return done


def builder(text: str, **request):
    write({"job.py": text})
    return builder_of(RunRequest(program="job.py", **request))


def test_a_script_with_numpy_is_native_and_has_files_and_data(network) -> None:
    script = "import numpy as np\nn = int(open('n.txt').read()) * np.fromfile('set.bin', np.uint8).size\n"
    script += "import os\nassert os.lstat('set.bin').st_size == 100\n"
    write({"sum.py": script + "open('sum.txt', 'w').write(str(np.arange(n).sum()))", "n.txt": "1000"})
    write({"set.bin": "x" * 100})
    typed(network, "data add set.bin --name set")
    said = typed(network, "run sum.py --file n.txt --data set").stderr
    assert re.match(r"python   3\.13 with numpy \d\.\d+; native\nnote .* data sets are stored unsealed .*\n", said)
    assert "3 of 3 agree" in said
    assert Path("sum.txt").read_text() == "4999950000"


def test_an_array_gets_its_cores_on_processors_of_one_maker(network, client) -> None:
    script = "import os\nprint(input(), os.sysconf('SC_NPROCESSORS_ONLN'))"
    draft = client.fit(builder(script, inputs=[b"a", b"b"], cores=2, same_processor=True).build()).draft
    assert draft.program.entry.endswith(host_requirements.maker())
    assert [one.written for one in client.run(draft).elements()] == [b"a 2\n", b"b 2\n"]


def test_a_function_takes_and_returns_arrays() -> None:
    np = pytest.importorskip("numpy")

    @quorate.job
    def order(values):
        return values.argsort()

    found = [*order.map([np.array([2, 1]), np.array([1, 2])]), order.here(np.array([2, 1]))]
    assert [(one.tolist(), one.dtype) for one in found] == [(each, np.int64) for each in ([1, 0], [0, 1], [1, 0])]


def test_a_map_takes_the_lane_of_a_single_call() -> None:
    @quorate.job
    def platform(_):
        import sys

        return sys.platform

    assert platform.options(runtime="native").map(range(5)) == ["linux"] * 5
    assert platform.map(range(2)) == [platform(0)] * 2


def test_a_notebook_runs_again_with_the_file_that_it_lacked(network) -> None:
    source = EITHER + "\nprint(open(bytes.fromhex('6e2e747874').decode()).read(), 'n')"
    cells = [{"cell_type": "code", "metadata": {}, "source": source}]
    write({"a.ipynb": json.dumps({"nbformat": 4, "nbformat_minor": 4, "metadata": {}, "cells": cells}), "n.txt": "7"})
    found = json.loads(typed(network, "run a.ipynb --send-needed --json").stdout)
    assert (found["output"], found["runtime"], found["packages"]["acme"]) == ("linux\n7 n\n", "native", "1.0")


def test_a_run_of_hours_shows_its_log_and_progress_and_can_be_cancelled(network, client) -> None:
    write({"long.py": "import quorate, threading\nprint('begun')\nquorate.progress(0.4)\nthreading.Event().wait()"})
    job = typed(network, "submit long.py --runtime native --hours 6").stdout.split()[-1]
    until(lambda: (seen := client.live(job)).progress == 0.4 and any(b"begun" in one.data for one in seen.log), 60, 0.2)
    assert client.cancel(job).run_ms_max == 6 * HOUR_MS
    with pytest.raises(JobCancelled):
        client.wait(job)


@pytest.mark.parametrize(
    ("text", "is_native"),
    [
        ("print(1)", False),
        ("import os\nos.fork()", True),
        ("import ctypes", True),
        (EITHER, True),
        (EITHER + "\nimport time\nwhile time.time() < 5: pass", False),
        (EITHER + "\nimport quorate\nquorate.save(b'')", False),
    ],
)
def test_only_a_plain_script_stays_in_webassembly(client, text, is_native) -> None:
    assert client.fit(builder(text).build()).draft.origin.is_native == is_native


@pytest.mark.parametrize(
    ("option", "give"),
    [
        ("buy", lambda job: job.buy("stoppable")),
        ("proof", lambda job: job.proof("spot")),
        ("metadata", lambda job: job.privacy("padded")),
        ("fuel", lambda job: job.limits(quorate.ResourceLimits(fuel=10**10))),
    ],
)
def test_an_option_of_webassembly_keeps_a_script_there_or_is_refused(client, option, give) -> None:
    notes: list[str] = []
    assert not client.fit(give(builder(EITHER, note=notes.append)).build()).draft.origin.is_native
    assert re.fullmatch(f"the script runs in WebAssembly, not natively: .*--{option}", notes[0])
    with pytest.raises(
        ContradictoryOptions, match=f"{option}: the script must run natively because of --runtime native"
    ):
        client.fit(give(builder(EITHER, runtime="native")).build())


@pytest.mark.parametrize(
    ("text", "options", "why"),
    [
        (EITHER, {"public": True}, "jury"),
        (EITHER, {"inputs": [b""] * 150}, "imports are slow"),
    ],
)
def test_a_script_that_webassembly_serves_better_stays_there_by_name(client, text, options, why) -> None:
    notes: list[str] = []
    assert not client.fit(builder(text, note=notes.append, **options).build()).draft.origin.is_native
    assert why in notes[0]


def test_an_array_does_not_spend_its_default_budget_on_imports(client) -> None:
    job = builder(EITHER, inputs=[b""] * 1000, runtime="native")
    with pytest.raises(ContradictoryOptions, match="each of 1,000 native runs"):
        client.fit(job.build())
    assert client.fit(job.budget(10**8).build()).draft.origin.is_native


def test_here_falls_back_by_name_if_the_jail_does_not_start(tmp_path, monkeypatch) -> None:
    Path("bwrap").symlink_to("/bin/false")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    notes: list[str] = []
    assert run_here(builder(EITHER, note=notes.append).build()).elements[0].written == b"wasi\n"
    assert re.search("not natively: bubblewrap .*; fix: install", notes[0])


def test_an_enclave_is_refused_by_name(client) -> None:
    with pytest.raises(ContradictoryOptions, match="cannot run in an enclave"):
        client.fit(builder(EITHER, runtime="native").privacy("enclave").build())


def test_an_anonymous_job_shows_its_wheels_only_on_request(client) -> None:
    for runtime in ("", "native"):
        draft = client.fit(builder(EITHER, anonymous=True, runtime=runtime).build()).draft
        assert draft.origin.is_native == bool(runtime)


def test_an_upload_gets_its_lane_after_its_files_are_gone(client) -> None:
    draft = builder("import ctypes\nprint(ctypes.sizeof(ctypes.c_long))", is_uploaded=True).build()
    Path("job.py").unlink()
    assert client.run(client.fit(draft).draft).decrypt() == b"8\n"


def test_a_key_keeps_the_lane_of_its_job(client, monkeypatch) -> None:
    with monkeypatch.context() as before:
        before.setenv(host_requirements.VARIABLE, "off")
        job = client.submit(client.fit(builder(EITHER).build()).draft, key="old")
    assert client.submit(client.fit(builder(EITHER).build()).draft, key="old") == job
    other = client.submit(client.fit(builder(EITHER).build()).draft, key="new")
    assert client.submit(builder(EITHER).build(), key="new") == other
    assert [client.wait(one).decrypt() for one in (job, other)] == [b"wasi\n", b"linux\n"]
    with pytest.raises(IdempotencyConflict):
        client.submit(builder(EITHER + "#").build(), key="new")


@pytest.mark.spoils
def test_a_script_falls_back_by_name_if_too_few_offer_native(network, client, monkeypatch) -> None:
    for name in network.providers[:2]:
        with monkeypatch.context() as provider:
            provider.setenv(host_requirements.VARIABLE, "off")
            network.kill(name)
            network.respawn(name)

    def are_both_back() -> bool:
        notes: list[str] = []
        with contextlib.suppress(CohortTooLarge):  # while they start, the two have no offer
            client.fit(builder(EITHER, note=notes.append).build())
        return any("only 2 of 4" in note for note in notes)

    until(are_both_back, 60, 0.3)
    done = typed(network, "run job.py")
    assert done.stdout == "wasi\n"
    assert "in WebAssembly, not natively: only 2 of 4 operators offer native; fix:" in done.stderr
    wheel("fast", {"fast.py": ""}, tag="py3-none-linux_x86_64")
    compiled = needing("fast @ file:wheels/fast-1.0-py3-none-linux_x86_64.whl") + "import fast"
    assert client.fit(builder(compiled).replication(2).build()).draft.origin.is_native
    operator = next(one.operator for one in client.members() if network.ids[network.providers[0]].hex() == one.id)
    with pytest.raises(
        MissingPackage, match=r"fast is compiled; the script needs the runtime native.*runtime add native"
    ):
        client.fit(builder(compiled).proof("trust").operators(operator).build())

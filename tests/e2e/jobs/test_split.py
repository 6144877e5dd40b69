"""Split models in a real network: what providers hold, what is sent, what is spent, and the two combinations."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.models.onnx_models import np
from tests.support.models.split_models import LETTER, array, example, weights_of
from tests.support.networks.dashboards import dashboard
from tests.support.networks.network import Network, children, running
from tests.support.transport.capture import read_wire_log

from quorate import Job, Quorate, Split
from quorate.errors import BudgetSpent, ConsumerTooSmall, MissingTail, NoAttestedMachine
from quorate.execute.models.numpy_arrays import unpacked_arrays
from quorate.execute.models.onnxruntime_session import ModelSession
from quorate.model.job import Job as SignedJob
from quorate.model.job_parts.model_split import READABLE
from quorate.model.serialization.codec import decode
from quorate.node.deployment.configs import Switches
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow

WINDOW = 32
WRITABLE = re.compile(r"^(\w+)-(\w+) rw.*\n(?:.*\n)*?Rss: +(\d+)", re.MULTILINE)


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with running(3, switches=Switches(wire_log=True, sim_enclave=True)) as started:
        yield started


def shapes(network: Network, *allow: str, **options: Any) -> Split:
    return Split(example("shapes"), allow=[READABLE, *allow], home=network.home, **options)


def picture(seed: int) -> Any:
    return array("shapes", "photo") + np.random.default_rng(seed).normal(0, 0.01, (1, 1, 16, 16)).astype("float32")


def whole(name: str, given: Any) -> Any:
    model = ModelSession(example(name).read_bytes())
    return next(iter(model.run({model.outline.inputs[0].name: given}).values()))


def family(pid: int) -> list[int]:
    return [pid, *(grandchild for child in children(pid) for grandchild in family(child))]


def memories(network: Network) -> Iterator[bytes]:
    """All that the processes of the providers could have written to, their workers and enclaves too."""
    for pid in (pid for name in network.providers for pid in family(network.process(name).pid)):
        with contextlib.suppress(ProcessLookupError, FileNotFoundError), Path(f"/proc/{pid}/mem").open("rb") as memory:
            for start, end, resident in WRITABLE.findall(Path(f"/proc/{pid}/smaps").read_text()):
                with contextlib.suppress(OSError):
                    size = int(end, 16) - int(start, 16) if int(resident) else 0
                    yield os.pread(memory.fileno(), size, int(start, 16))


def wire_and_files(network: Network) -> Iterator[bytes]:
    for name in network.ids.keys() - {"client"}:
        yield from read_wire_log(network.home / name / "wire.log")
    for path in network.files_but_of_client():
        with contextlib.suppress(OSError):
            yield path.read_bytes()


def found_in(places: Iterator[bytes], **wanted: bytes) -> set[str]:
    return {name for place in places for name, data in wanted.items() if data[:WINDOW] in place}


def test_the_split_equals_the_whole_and_no_provider_has_its_ends(network: Network, client: Quorate) -> None:
    draft = shapes(network).draft(given := picture(1))
    result: Any = client.run(draft)
    assert np.abs(result.value()["shape"] - whole("shapes", given)).max() <= 1e-6
    (sent,) = unpacked_arrays(draft.input).values()
    assert 0 < decode(client.receipt(result.job).job.body, SignedJob).input_bytes - sent.nbytes < 200
    weights = weights_of(example("shapes").read_bytes())
    secrets = {"head": weights["w0"], "tail": weights["w5"], "input": given.tobytes(), "labels": b'["ring", "cross"'}
    secrets["answer"] = result.value()["shape"].tobytes()
    theirs = {"middle": weights["w3"], "activations": sent[0, :, 5:].tobytes()[: 9 * 14 * 4].strip(b"\0")}
    assert found_in([draft.module], **secrets, **theirs) == {"middle"}
    assert not found_in(wire_and_files(network), **secrets, **theirs), "the middle is sealed too"
    if os.geteuid() == 0:  # only root can read a jailed worker
        assert found_in(memories(network), **secrets, middle=theirs["middle"]) == {"middle"}
        client.run(Job.builder().model(example("shapes"), given).proof("spot").build())
        assert found_in(memories(network), **secrets) >= {"head", "tail"}, "the search finds an unsplit model"


def test_the_terms_stand_in_quote_and_receipt_and_the_budget_is_spent_first(network: Network, client: Quorate) -> None:
    model = Split(example("topics"), epsilon=400, home=network.home)
    draft, account = model.draft(LETTER), network.home / "client/budgets" / model.digest.hex()
    assert "epsilon 400, delta 10000 in 10^9" in " ".join(client.quote(draft).who_sees)
    assert not account.exists(), "a quote spends nothing"
    job = client.submit(draft, "letter")
    assert client.submit(model.draft(LETTER), "letter") == job
    result: Any = network.client().wait(job)
    assert (result.labels[result.value()["topic"].argmax()], result.left_milli) == ("health", 600_000)
    receipt = client.receipt(job)
    assert check(receipt, network=client.parties.network).outcome == "valid"
    assert f"recovered {model.recovery.percent} % of the input" in " ".join(receipt.trust)
    jobs = len(client.list())
    with pytest.raises(BudgetSpent, match="left 200"):
        client.submit_many([model.draft(LETTER), model.draft(LETTER)])
    assert len(client.list()) == jobs, "nothing was sent"
    shutil.rmtree(account)


def test_a_reader_without_the_tail_is_told(network: Network, client: Quorate) -> None:
    job = client.run(shapes(network).draft(picture(2))).job
    (network.home / "client/splits" / job).unlink()
    result: Any = client.result(job)
    for read in (result.value, result.decrypt, result.elements):
        with pytest.raises(MissingTail, match="activations, not the model's output"):
            read()
    assert [one.shape for one in result.activations().values()] == [(1, 64)]


def test_the_first_layers_run_on_shares(network: Network, client: Quorate) -> None:
    model = Split(example("sounds"), epsilon=1000, privacy="shares,split", allow=[READABLE], home=network.home)
    first = client.run(model.on_shares(sound := array("sounds", "sound")))
    result = client.run(model.draft(sound, after=first))
    assert len(first.operators) == 3
    assert np.abs(result.value()["kind"] - whole("sounds", sound)).max() < 0.05
    assert f"ran on shares, in job {first.job}." in " ".join(client.receipt(result.job).trust)
    integers = np.round(sound.astype(float) * 10**5).astype("<i8").tobytes()
    assert found_in(wire_and_files(network), floats=sound.tobytes(), integers=integers) == set()
    shutil.rmtree(network.home / "client/budgets")


def test_the_quote_of_two_jobs_tells_them_apart(network: Network, tmp_path: Path) -> None:
    np.save(tmp_path / "sound.npy", array("sounds", "sound"))
    asked = (str(example("sounds")), "--input", str(tmp_path / "sound.npy"), "--privacy", "shares,split", "--details")
    done = quorate(network.home, "quote", *asked, "--epsilon", "64", "--allow", READABLE)
    first, second = " ".join(done.stdout.split()).split("Job 2 of 2")
    assert first.startswith("Job 1 of 2")
    assert "no result at all" not in first, "one operator can stop a run on shares"
    assert "The first layers run on shares. Any two" in second


def test_the_middle_runs_in_an_enclave(network: Network, client: Quorate) -> None:
    with pytest.raises(NoAttestedMachine):
        client.run(shapes(network, privacy="enclave,split").draft(picture(3)))
    result = client.run(shapes(network, "sim-enclave", privacy="enclave,split").draft(given := picture(3)))
    assert np.abs(result.value()["shape"] - whole("shapes", given)).max() <= 1e-6
    receipt = client.receipt(result.job)
    assert decode(receipt.job.body, SignedJob).core.privacy == ("enclave", "split")
    assert check(receipt, network=client.parties.network).outcome == "valid_simulated"
    assert all(said in " ".join(receipt.trust) for said in ("SIMULATED enclave", "cut after layers 1 and 4"))
    places = memories(network) if os.geteuid() == 0 else wire_and_files(network)
    assert found_in(places, input=given.tobytes()) == set()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can read a jailed worker")
def test_a_broken_enclave_gives_away_less_of_a_split(network: Network, client: Quorate) -> None:
    """The attacker reads all memory of the enclaves. Without the split, the same search finds input and ends."""
    sound = array("sounds", "sound")
    sound = sound + np.random.default_rng(7).normal(0, 0.01, sound.shape).astype("float32")
    weights = weights_of(example("sounds").read_bytes())
    secrets = {"input": sound.tobytes(), "head": weights["w1"]}
    allow = ["sim-enclave", READABLE]
    draft = Split(example("sounds"), epsilon=64, privacy="split,enclave", allow=allow, home=network.home).draft(sound)
    (noised,) = unpacked_arrays(draft.input).values()
    client.run(draft)
    assert noised.size <= 16
    assert found_in(memories(network), **secrets, noised=noised.tobytes()) == {"noised"}
    client.run(Job.builder().model(example("sounds"), sound).privacy("enclave").allow("sim-enclave").build())
    assert found_in(memories(network), **secrets) == secrets.keys()
    shutil.rmtree(network.home / "client/budgets")


def test_at_the_prompt_and_on_the_dashboard(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(example("topics").parent)
    job = ("topics.onnx", "--input", "letter.txt", "--privacy", "split")
    is_refused(quorate(network.home, "run", *job, "--cut", "0,3"), "ReadableActivations", "--allow " + READABLE)
    submitted = quorate(network.home, "submit", *job, "--epsilon", "400", "--allow", READABLE).stdout.split()[-1]
    network.client().wait(submitted)
    done = quorate(network.home, "result")
    assert done.stdout == "topic: health\n"
    assert "epsilon 400 (weak), 600 of 1000 left for this model" in done.stderr
    is_refused(quorate(network.home, "run", *job, "--epsilon", "601", "--allow", READABLE), "BudgetSpent")
    with dashboard(network.home) as site:
        page = site.read(f"/jobs/{submitted}")
    assert all(said in page for said in ("topic: health", "epsilon 400", "its providers read activations"))
    shutil.rmtree(network.home / "client/budgets")


@pytest.mark.spoils
def test_a_consumer_below_gateway_is_refused_and_spends_nothing(network: Network) -> None:
    config = network.home / "node/config.json"
    network.kill("node")
    config.write_text(json.dumps(json.loads(config.read_text()) | {"device_class": "Community"}))
    network.respawn("node")
    noised = Split(example("topics"), epsilon=64, home=network.home).draft(LETTER)
    before = sorted(network.home.glob("client/budgets/*/*"))
    for draft in (noised, shapes(network).draft(picture(4))):
        with pytest.raises(ConsumerTooSmall, match=r"class Community.*Gateway or above"):
            network.client().submit(draft)
    assert sorted(network.home.glob("client/budgets/*/*")) == before

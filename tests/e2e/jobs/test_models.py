"""Jobs with models in a real network: at the prompt, in Python and on the dashboard, and with a provider that lies."""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.products.shares.e2e.test_share_sessions import memory_of
from tests.support.commands import is_refused, quorate
from tests.support.models import onnx_models as made
from tests.support.models.onnx_models import CLASSIFIER, ROW, WEIGHTS, np
from tests.support.networks import rogue_provider, snapshot_provider
from tests.support.networks.dashboards import dashboard, words
from tests.support.networks.network import Network, content_of, running, until

from quorate import Job, Quorate
from quorate.client import client as client_module
from quorate.client.client import Client
from quorate.client.transport.api_client import ApiClient
from quorate.errors import BadCommitment, ContradictoryOptions, JobFailed, UnknownBlob, WrongResult
from quorate.model.job import Job as SignedJob
from quorate.model.responses.views import JobView
from quorate.model.runs.output import Output
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest
from quorate.node.deployment.configs import Switches
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow

PROVIDER = "provider-1"
RUN = ("topics.onnx", "--input", "row.npy")
SPOT = ("--proof", "spot")


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    switches = Switches(wire_log=True, sim_enclave=True)
    with running(1, switches=switches, provider_entry=snapshot_provider.ENTRY) as started:
        yield started


@pytest.fixture(autouse=True)
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("topics.onnx").write_bytes(CLASSIFIER)
    np.save("row.npy", ROW)


def model_workers(network: Network) -> list[int]:
    return [pid for pid in network.workers(PROVIDER) if b"models.process" in content_of(Path(f"/proc/{pid}/cmdline"))]


@pytest.mark.fresh
def test_a_model_runs_sealed_is_checked_and_finds_its_worker_again(network: Network, client: Quorate) -> None:
    assert model_workers(network) == []
    draft = Job.builder().model("topics.onnx", ROW, one_in=1).build()
    result = client.run(draft)
    assert np.allclose(result.value()["topic"], ROW @ WEIGHTS)
    assert (result.is_checked, result.labels[1], len(result.arrays())) == (True, "sport", 1)
    assert client.result(result.job).is_checked
    assert ROW.tobytes() not in (network.home / "client/models" / result.job).read_bytes()
    for path in network.files_but_of_client():
        with contextlib.suppress(OSError):
            assert ROW.tobytes() not in path.read_bytes(), path
    receipt = client.receipt(result.job)
    assert check(receipt, network=receipt.verdict.network).outcome == "valid"
    assert any("billed by the processor time" in line for line in receipt.trust)
    (worker,) = model_workers(network)
    assert not client.run(Job.builder().model(CLASSIFIER, ROW, one_in=0).build()).is_checked
    assert model_workers(network) == [worker]
    assert "onnxruntime" not in Path(f"/proc/{network.process(PROVIDER).pid}/maps").read_text()
    if os.geteuid() == 0:  # only root sees the descriptors of a jailed process
        opened = [re.sub(r":.*", "", os.readlink(path)) for path in Path(f"/proc/{worker}/fd").iterdir()]
        assert sorted(opened) == ["/dev/null", "/dev/null", "socket"]


@pytest.mark.parametrize("method", ["confirm", "quorum", "rerun"])
def test_without_the_runtime_native_votes_are_refused_by_name(client: Quorate, method: str) -> None:
    builder = Job.builder().model(CLASSIFIER, ROW)
    if method != "confirm":  # the default
        builder.proof(method).replication(3 if method == "quorum" else 1)
    for door in (client.quote, client.submit):
        with pytest.raises(
            ContradictoryOptions,
            match=f"^proof: the proof method {method} compares the results of providers, but a model",
        ):
            door(builder.build())
    dial = {row.name: row.state for row in client.quote(Job.builder().model(CLASSIFIER, ROW, one_in=20).build()).proof}
    assert (dial["spot"], dial[method]) == ("chosen", "not for this job")


def test_at_the_prompt(network: Network) -> None:
    done = quorate(network.home, "run", *RUN, "--one-in", "1", "--out", "results")
    assert (done.returncode, done.stdout) == (0, "topic: sport\n"), done.stderr
    assert "sealed, but the provider can keep it" in done.stderr
    assert " credits; checked by a second run on this machine" in done.stderr
    assert np.allclose(np.load("results/topic.npy"), ROW @ WEIGHTS)


def test_submit_result_quote_and_here(network: Network, client: Quorate) -> None:
    client.wait(quorate(network.home, "submit", *RUN, "--public", "--replication", "1").stdout.strip())
    for command in (("result",), ("run", *RUN, "--here")):
        found = json.loads(quorate(network.home, *command, "--json").stdout)["outputs"]["topic"]
        assert found["labels"] == ["sport"]
        assert np.allclose(found["values"], ROW @ WEIGHTS)
    assert "model is sealed" in " ".join(quorate(network.home, "quote", *RUN, *SPOT, "--details").stdout.split())
    np.save("row.npy", ROW[0])
    is_refused(quorate(network.home, "run", *RUN), "WrongTensor", "float32 [rows, 8]")


def test_several_inputs_and_a_model_that_fails(network: Network, client: Quorate) -> None:
    Path("two.onnx").write_bytes(made.SUM_AND_PRODUCT)
    np.savez("good.npz", b=[3, 4], a=[1, 2])
    np.savez("bad.npz", b=[3, 4, 5], a=[1, 2])
    assert (
        quorate(network.home, "run", "two.onnx", "--input", "good.npz", *SPOT).stdout == "sum: 4 6\n../product: 3 8\n"
    )
    is_refused(
        quorate(network.home, "run", "two.onnx", "--input", "bad.npz", *SPOT), "JobFailed", "cannot use its input"
    )
    greedy = client.run(Job.builder().model(made.ZEROS, [2**28]).proof("spot").build())
    with pytest.raises(JobFailed, match="memory limit"):
        greedy.value()


def test_the_client_runs_about_one_job_in_so_many_again(client: Quorate) -> None:
    jobs = client.submit_many([Job.builder().model(CLASSIFIER, ROW, one_in=2).build()] * 40)
    assert 0 < sum(client.wait(job).is_checked for job in jobs) < 40


def test_a_real_encoder_finds_the_text_with_the_same_meaning(client: Quorate) -> None:
    path, _ = made.from_hugging_face("onnx/model.onnx", "tokenizer.json")
    texts = ("My doctor prescribed a medicine.", "The physician gave me pills.", "The match ended in a draw.")
    results = [client.run(Job.builder().model(path, text, one_in=1).build()) for text in texts]
    assert all(result.is_checked for result in results)
    means = [result.arrays()[0][0].mean(axis=0) for result in results]
    first, same, other = (mean / np.linalg.norm(mean) for mean in means)
    assert first @ same > 0.6 > 0.2 > first @ other


def test_on_the_dashboard(network: Network, client: Quorate) -> None:
    chosen = [
        ("program", ("reader.onnx", made.reader())),
        ("file", ("tokenizer.json", made.TOKENIZER)),
        ("input", ("letter.txt", "what a goal")),
    ]
    with dashboard(network.home) as pages:
        quoted = pages.http.post("/submit/quote", data={"proof": "spot"}, files=chosen).text
        assert "model is sealed: only those who can read the input" in words(quoted)
        agreed = dict(re.findall(r'name="(agreed|key)" value="(\w+)"', quoted))
        pages.http.post("/submit", data={"proof": "spot", **agreed}, files=chosen)
        job = client.wait(client.list()[0].job).job
        assert re.search(r"topic: sport .*topic\.npy .*[cC]hecked", pages.read(f"/jobs/{job}", "result"))
        saved = pages.http.get(f"/jobs/{job}/result", params={"file": "topic.npy"}).content
        assert np.load(io.BytesIO(saved)).tolist() == [[0, 1]]


def test_in_the_simulated_enclave_prompt_and_answer_are_sealed_end_to_end(network: Network) -> None:
    """The same search finds both after a sealed job, so it can find them."""
    Path("words.onnx").write_bytes(made.WORD_BY_WORD)

    def found_after(*options: str) -> list[bool]:
        ids = np.tile(np.random.default_rng().integers(1, 3, 100), 30)
        Path("prompt.txt").write_text(" ".join(list(made.WORDS)[one] for one in ids))
        with snapshot_provider.taking_snapshots(network.home) as folder:
            done = quorate(network.home, "run", "words.onnx", "--input", "prompt.txt", "--out", "answer", *options)
            assert done.returncode == 0, done.stderr
            answer = np.load("answer/topics.npy")[0]
            assert answer.argmax(axis=1).tolist() == (ids - 1).tolist()
            (snapshot,) = snapshot_provider.snapshots_in(folder)
            pids = (snapshot, network.process(PROVIDER).pid, network.process("node").pid)
            needles, seen = (ids[:100].tobytes(), answer[:100].tobytes()), [False, False]
            for hay in chain(network.contents_but_of_client(), *map(memory_of, pids)):
                seen = [was or needle in hay for was, needle in zip(seen, needles, strict=True)]
        return seen

    assert found_after("--privacy", "enclave", "--allow", "sim-enclave", "--one-in", "1") == [False, False]
    quorate(network.home, "receipt", "--out", "receipt.json")
    verified = quorate(network.home, "verify", "receipt.json")
    assert (verified.returncode, verified.stdout.split(".")[0]) == (10, "SIMULATED PARTS: sim-enclave")
    is_refused(quorate(network.home, "run", *RUN, "--privacy", "enclave"), "NoAttestedMachine")
    assert found_after(*SPOT) == [True, True]


@pytest.fixture
def liar(network: Network) -> Iterator[None]:
    way = network.home / PROVIDER / rogue_provider.WAY
    network.kill(PROVIDER)
    network.respawn(PROVIDER, (rogue_provider.__file__,))
    until((way.parent / rogue_provider.TAKEN).exists, 60)
    network.await_standing()
    network.client().run(Job.builder().model(CLASSIFIER, ROW, one_in=0).build())  # its self-test is over
    way.write_text("other_numbers")
    yield
    way.unlink()


def test_a_provider_that_lies_is_caught_by_the_second_run(network: Network, client: Quorate, liar: None) -> None:
    unchecked = client.run(Job.builder().model(CLASSIFIER, ROW, one_in=0).build())
    assert not np.allclose(unchecked.value()["topic"], ROW @ WEIGHTS)
    caught = client.run(Job.builder().model(CLASSIFIER, ROW, one_in=1).build())
    for opening in (caught.value, caught.decrypt, client.result(caught.job).arrays):
        with pytest.raises(WrongResult, match="1 of 3 numbers of 'topic' differ"):
            opening()
    is_refused(quorate(network.home, "result", caught.job), "WrongResult", "do not use the result")


@pytest.mark.parametrize("lie", ["no model", "other model", "other media", "failure first"])
def test_a_node_cannot_help_a_lie_past_the_second_run(
    network: Network, client: Quorate, liar: None, lie: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    draft = Job.builder().model(CLASSIFIER, ROW, one_in=1).build()
    job = client.run(draft).job
    (model,) = decode(client.receipt(job).job.body, SignedJob).core.sealed_modules
    get, status, read = ApiClient.get, Client.status, client_module.read_output

    async def other_blob(courier: ApiClient, digest: Digest) -> bytes:
        if digest == model and lie == "no model":
            raise UnknownBlob("no such bytes here")
        return b"other" if digest == model else await get(courier, digest)

    async def other_view(asker: Client, job: str) -> JobView:
        return replace(await status(asker, job), output_media="")

    async def failure(*given: Any) -> Output:
        return replace(await read(*given), status=RunStatus.WALL_CLOCK)

    if lie == "failure first":
        with monkeypatch.context() as once:
            once.setattr(client_module, "read_output", failure)
            assert not client.result(job).ok
    else:
        monkeypatch.setattr(
            *((Client, "status", other_view) if lie == "other media" else (ApiClient, "get", other_blob))
        )
    with pytest.raises({"no model": UnknownBlob, "other model": BadCommitment}.get(lie, WrongResult)):
        client.result(job).decrypt()

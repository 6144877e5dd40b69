"""Providers vote on a user's own ONNX model, in the runtime native."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
from tests.support.commands import quorate
from tests.support.models import onnx_models as made
from tests.support.models.onnx_models import CLASSIFIER, ROW, WEIGHTS, np
from tests.support.networks.network import Network, running, until
from tests.support.programs.native import native_visible

from quorate import Job, Quorate
from quorate.client.drafting.voted_models import native_draft
from quorate.crypto.digests import blob_digest
from quorate.errors import ContradictoryOptions, PolicyRefused
from quorate.model.job import Job as SignedJob
from quorate.model.serialization.codec import decode
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow

NOISE = made.one_step("RandomNormalLike")


def usual(**options):
    return Job.builder().model(CLASSIFIER, ROW, **options)


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with native_visible(), running(3) as started:
        client, draft = started.client(), native_draft(usual().replication(3).build())
        until(lambda: not client.quote(draft).error, 60)
        yield started


def test_a_model_gets_a_vote_and_its_receipt_names_it(network: Network, client: Quorate) -> None:
    job = client.submit(usual().build(), key="once")
    result, receipt = client.wait(job), client.receipt(job)
    assert np.allclose(result.value()["topic"], ROW @ WEIGHTS)
    assert (result.check_line, result.labels[1], result.elements()[0].files) == ("3 of 3 agree", "sport", {})
    assert check(receipt, network=receipt.verdict.network).outcome == "valid"
    assert decode(receipt.job.body, SignedJob).core.program.dependencies == (blob_digest(CLASSIFIER),)
    assert not any(WEIGHTS.tobytes() in content for content in network.contents_but_of_client()), "it is sealed"
    assert client.submit(usual().build(), key="once") == job
    assert json.loads(quorate(network.home, "result", job, "--json").stdout)["vote"] == "3 of 3 agree"


def test_providers_draw_the_same_random_numbers(client: Quorate) -> None:
    builder = Job.builder().model(NOISE, np.zeros(70_000, "float32")).proof("rerun", one_in=1)
    with pytest.raises(PolicyRefused, match="would have to draw the same"):
        client.submit(builder.build())
    result = client.run(builder.allow("known-seed").build())
    assert result.check_line == "2 of 2 agree"
    assert 0.9 < result.value()["y"].std() < 1.1


def test_a_model_that_fails_says_why(client: Quorate) -> None:
    result = client.run(Job.builder().model(made.SUM_AND_PRODUCT, {"a": [1, 2], "b": [3, 4, 5]}).proof("rerun").build())
    assert not result.ok
    assert client.logs(result.job).startswith(b"quorate: the program cannot use its input")


def test_only_a_job_that_asks_for_it_gets_one_provider(client: Quorate) -> None:
    draft = client.fit(usual().build()).draft
    assert (draft.program.kind, draft.proof.method) == ("native", "confirm")
    with pytest.raises(PolicyRefused, match=r"draws random numbers.*proof=.trust."):
        client.fit(Job.builder().model(NOISE, ROW).build())
    for builder, method in (
        (usual(one_in=5), "spot"),
        (usual(one_in=0), "trust"),
        (usual().replication(1), "spot"),
        (usual().proof("trust"), "trust"),
        (Job.builder().model(NOISE, ROW).proof("trust"), "trust"),
    ):
        draft = client.fit(builder.build()).draft
        assert (draft.program.kind, draft.proof.method) == ("model", method)
    with pytest.raises(ContradictoryOptions, match="does not support the privacy tier padded"):
        client.quote(usual().replication(3).privacy("padded").build())
    with pytest.raises(ContradictoryOptions, match="one_in: proof confirm does not accept the option one_in"):
        usual(one_in=5).replication(3).build()

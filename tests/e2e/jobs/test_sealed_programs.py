"""No store, log or cache of machine code, and no message, has a piece of a private job's program or model."""

from __future__ import annotations

import os

import pytest
from tests.e2e.jobs.test_secrecy import on_the_wire, windows_in
from tests.support.commands import quorate
from tests.support.networks.network import Network
from tests.support.programs import guests

from quorate import Job, Quorate
from quorate.model.sentences.sentence_wording import SHOWN
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow

WIRE_LOG = True


def search(network: Network, secret: bytes) -> tuple[int, int]:
    """Count the pieces of `secret` in all messages before TLS, and in the files of all nodes."""
    return windows_in([secret], on_the_wire(network)), windows_in([secret], list(network.contents_but_of_client()))


@pytest.mark.parametrize("padding", [0, 300_000], ids=["compiled by a worker", "compiled beforehand"])
def test_no_file_or_message_has_a_piece_of_a_private_program(network: Network, client: Quorate, padding: int) -> None:
    secret = os.urandom(256)
    module = guests.holding(secret, padding)
    for job in client.submit_many([guests.private(module, b"")] * 3):
        assert client.wait(job, 60).decrypt() == secret[:4]
    assert search(network, secret) == (0, 0)
    client.wait(client.submit(guests.public(module)), 60)
    assert all(search(network, secret)), "the same search finds a public program"


def test_no_file_or_message_has_a_piece_of_a_private_model(network: Network, client: Quorate) -> None:
    from tests.support.models.onnx_models import CLASSIFIER, ROW, WEIGHTS

    draft = Job.builder().model(CLASSIFIER, ROW, one_in=1).build()
    quote = client.quote(draft)
    result = client.run(draft)
    assert result.is_checked
    receipt = client.receipt(result.job)
    assert check(receipt, network=receipt.verdict.network).outcome == "valid"
    for said in (quote.who_sees + quote.sentences, receipt.trust):
        assert SHOWN["sealed_program"] in said
        assert "not sealed" not in " ".join(said)
    assert search(network, WEIGHTS.tobytes()) == (0, 0)


def test_the_command_says_that_the_program_is_sealed(network: Network) -> None:
    done = quorate(network.home, "run", str(guests.ANSWER))
    assert "sealed   program, input and result; only" in done.stderr

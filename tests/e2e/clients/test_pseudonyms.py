"""One person runs the same job under three identities. What is stored outside their folder does not connect them."""

from __future__ import annotations

import pytest
from msgspec.structs import asdict
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import Network
from tests.support.programs import guests

from quorate.client.pseudonyms import ALLOWANCE_MICRO
from quorate.errors import MissingKey
from quorate.model.job import Job
from quorate.model.serialization.codec import decode, encode

pytestmark = pytest.mark.slow
NODES, USERS = 3, 2
PURPOSES = ("fertility-clinic", "trade-union")


def test_two_pseudonyms_share_no_more_than_two_users_of_a_node(network: Network) -> None:
    first = network.client()
    before = first.account()
    for purpose in PURPOSES:
        assert quorate(network.home, "key", "new", purpose).returncode == 0
    pseudonyms = [network.client(f"client/as/{purpose}") for purpose in PURPOSES]
    assert (first.account(), {one.account().balance_micro for one in pseudonyms}) == (before, {ALLOWANCE_MICRO})
    people = [*pseudonyms, first, network.client("client-2")]
    jobs = [one.run(guests.private(guests.REVERSE, b"the same")).job for one in people]
    receipts = list(map(first.receipt, jobs))
    for at, receipt in enumerate(receipts):
        assert [one.parties.requester in encode(receipt) for one in pseudonyms] == [at == 0, at == 1]
    sent = [decode(receipt.job.body, Job) for receipt in receipts]
    clinic, union, own, stranger = (set((asdict(job) | asdict(job.core)).items()) for job in sent)
    assert clinic & union == clinic & own == clinic & stranger
    with pytest.raises(MissingKey):
        pseudonyms[1].result(jobs[0]).decrypt()
    stored = [path.read_bytes() for path in network.home.glob("*/store.db*")]
    assert any(pseudonyms[0].parties.requester in data for data in stored)
    assert not any(purpose.encode() in data for purpose in PURPOSES for data in stored)


@pytest.mark.parametrize(("name", "error"), [("", "InvalidField"), ("nobody", "MissingKey")])
def test_a_wrong_name_never_falls_back_to_the_first_identity(network: Network, name: str, error: str) -> None:
    is_refused(quorate(network.home, "run", str(guests.ANSWER), "--as", name), error, "as: ", "fix: ")

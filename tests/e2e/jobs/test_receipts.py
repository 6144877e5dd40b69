"""The receipt of a real job, verified offline by anyone with the network id (R11): valid, unauthenticated, invalid."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import Network, until
from tests.support.programs import guests
from tests.support.verification.proved_jobs import proved_draft

from quorate import Draft, Job, Quorate
from quorate.api import error_codes
from quorate.crypto.digests import value_digest
from quorate.errors import BadCommitment, PeerError
from quorate.model.contracts.contract_call import CallOutcome
from quorate.model.runs.output import Output
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest
from quorate.receipt.proofs import proof_digest
from quorate.receipt.verify import SuppliedProof, check, check_json, check_result, from_json, to_json

pytestmark = pytest.mark.slow

CHANGED_BYTES = 400
REVERSED = b"stressed"


def builder(*, private: bool):  # type: ignore[no-untyped-def]
    plain = Job.builder().wasm(guests.REVERSE)
    return plain.private_input(REVERSED).with_ownership_proof() if private else plain.public_input(REVERSED)


DRAFTS: dict[str, Draft] = {
    "private check": builder(private=True).build(),
    "private quorum of 3": builder(private=True).replication(3).proof("quorum").build(),
    "public quorum of 3": builder(private=False).replication(3).proof("quorum").build(),
    "private re-run, re-executed": builder(private=True).proof("rerun", one_in=1).build(),
    "public re-run": builder(private=False).proof("rerun", one_in=1_000_000).build(),
    "private trust": builder(private=True).proof("trust").build(),
    "a guest that traps": Job.builder().wasm('(module (func (export "run") unreachable))').replication(3).build(),
}


@pytest.fixture(scope="module")
def receipts(client: Quorate) -> dict[str, bytes]:
    """One receipt file for each kind of job."""
    jobs = {name: client.submit(draft) for name, draft in DRAFTS.items()}
    for job in jobs.values():
        client.wait(job, 30)
    return {name: to_json(client.receipt(job)) for name, job in jobs.items()}


@pytest.fixture(scope="module")
def network_id(network: Network) -> Digest:
    return value_digest(network.genesis)


@pytest.mark.parametrize("name", DRAFTS)
def test_a_receipt_is_valid_under_its_network_id(receipts: dict[str, bytes], network_id: Digest, name: str) -> None:
    report = check_json(receipts[name], network=network_id)
    assert report.outcome == "valid", report
    assert all(step.holds for step in report.steps)
    assert len(report.steps) == 15
    assert report.trust, "it names what has to be believed"
    assert not report.simulated


@pytest.mark.parametrize("name", DRAFTS)
def test_without_a_network_id_it_is_only_consistent(receipts: dict[str, bytes], name: str) -> None:
    assert check_json(receipts[name], network=None).outcome == "unauthenticated"


def test_under_another_network_id_it_is_invalid(receipts: dict[str, bytes]) -> None:
    for data in receipts.values():
        assert check_json(data, network=Digest(bytes(32))).outcome == "invalid"


def test_any_changed_byte_makes_it_invalid(receipts: dict[str, bytes], network_id: Digest) -> None:
    receipt = from_json(receipts["private quorum of 3"])
    data = encode(receipt)
    kind = type(receipt)
    step = len(data) // CHANGED_BYTES
    for place in range(step // 2, len(data), step):
        changed = data[:place] + bytes([data[place] ^ (1 + place % 255)]) + data[place + 1 :]
        try:
            other = decode(changed, kind)
        except PeerError:
            continue
        assert check(other, network=network_id).outcome == "invalid", f"byte {place} of {len(data)}"


def test_any_changed_character_of_the_file_makes_it_invalid(receipts: dict[str, bytes], network_id: Digest) -> None:
    data = receipts["public quorum of 3"]
    step = len(data) // (CHANGED_BYTES // 2)
    places = [*range(0, 40, 3), *range(40, len(data), step), len(data) - 2]
    for place in places:
        changed = bytearray(data)
        changed[place] = ord("B") if data[place] != ord("B") else ord("C")
        assert check_json(bytes(changed), network=network_id).outcome == "invalid", f"character {place}"


def test_the_receipt_vouches_for_the_result_and_no_other(client: Quorate) -> None:
    job = client.submit(builder(private=False).replication(3).build())
    client.wait(job, 30)
    receipt = client.receipt(job)
    output = encode(Output(status="success", exit_code=0, stdout=REVERSED[::-1], files=()))
    check_result(receipt, output)
    with pytest.raises(BadCommitment):
        check_result(receipt, output + b"x")


def verified(path: Path, *options: str, home: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "quorate", "verify", str(path), *options]
    environment = {**os.environ, "QUORATE_HOME": str(home)}
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)


def test_the_command_and_its_exit_codes(
    network: Network, receipts: dict[str, bytes], network_id: Digest, tmp_path: Path
) -> None:
    path, nowhere = tmp_path / "receipt.json", tmp_path / "nowhere"
    path.write_bytes(receipts["private quorum of 3"])
    by_home = verified(path, home=network.home)
    assert (by_home.returncode, by_home.stderr) == (0, "")
    by_id = verified(path, "--network-id", network_id.hex(), "--json", home=nowhere)
    assert by_id.returncode == 0
    assert json.loads(by_id.stdout)["outcome"] == "valid"
    assert verified(path, home=nowhere).returncode == error_codes.UNAUTHENTICATED
    assert verified(path, "--network-id", "00" * 32, home=nowhere).returncode == error_codes.INVALID
    path.write_bytes(receipts["private quorum of 3"].replace(b"a", b"b", 1))
    assert verified(path, home=network.home).returncode == error_codes.INVALID


def test_it_verifies_without_any_process(receipts: dict[str, bytes], tmp_path: Path) -> None:
    """The reader needs the file and the id, no socket: none can be opened in this process."""
    path = tmp_path / "receipt.json"
    path.write_bytes(receipts["private quorum of 3"])
    script = (
        "import socket, sys\n"
        "def refuse(*a, **k): raise AssertionError('a socket')\n"
        "socket.socket.__init__ = refuse\n"
        "from pathlib import Path\n"
        "from quorate.receipt.verify import check_json\n"
        "print(check_json(Path(sys.argv[1]).read_bytes(), network=None).outcome)\n"
    )
    ended = subprocess.run(
        [sys.executable, "-c", script, str(path)], capture_output=True, text=True, timeout=60, check=False
    )
    assert ended.stdout.strip() == "unauthenticated", ended.stderr


def test_it_stays_valid_when_its_members_make_new_offers(network: Network, client: Quorate, network_id: Digest) -> None:
    """An agreement is made of the offers of its time; whoever raises a price or starts anew does not change it."""
    job = client.submit(builder(private=True).replication(3).build())
    client.wait(job, 30)
    cheap_micro = max(line.least_micro for line in client.quote(DRAFTS["private trust"]).offers)
    for name in network.providers:
        path = network.home / name / "config.json"
        config = json.loads(path.read_bytes())
        path.write_text(json.dumps({**config, "base_micro": 3 * config["base_micro"]}))
        network.kill(name)
        network.respawn(name)
    price = sum(network.book().paid(job, "price").values())

    def dearer() -> str:
        other = client.submit(builder(private=True).replication(3).build())
        client.wait(other, 30)
        return other if sum(network.book().paid(other, "price").values()) > 2 * price else ""

    later = until(dearer, 20)
    assert check_json(to_json(client.receipt(job)), network=network_id).outcome == "valid"
    network.kill("node")
    network.respawn("node")
    assert check_json(to_json(network.client().receipt(job)), network=network_id).outcome == "valid"
    assert check_json(to_json(network.client().receipt(later)), network=network_id).outcome == "valid"

    def have_all_new_offers() -> bool:
        prices = [line.least_micro for line in client.quote(DRAFTS["private trust"]).offers]
        return len(prices) == len(network.providers) and min(prices) > cheap_micro

    until(have_all_new_offers, 60, 0.1)  # three providers were enough for the jobs above, but the next tests need all


def test_a_channel_moves_by_exactly_the_quoted_sum(network: Network, client: Quorate, network_id: Digest) -> None:
    """The whole chain over a client, its node and a provider, while the sequencer stands still (S-A32)."""
    draft, payee = DRAFTS["private trust"], network.ids["provider-1"]
    (offered,) = (line for line in client.quote(draft).offers if line.provider == payee.hex())
    before = client.account().balance_micro, client.account("provider-1").balance_micro
    assert "holds 0.9 credits" in quorate(network.home, "channel", "open", "provider-1", "900000").stdout
    network.hold("sequencer")
    try:
        result = client.wait(client.submit(draft), 30)
    finally:
        network.release("sequencer")
    assert (result.decrypt(), result.paid_micro) == (REVERSED[::-1], offered.least_micro)
    assert check(client.receipt(result.job), network=network_id).line.startswith("valid")
    (listed,) = json.loads(quorate(network.home, "channel", "list", "--of", "provider-1", "--json").stdout)["channels"]
    assert (listed["side"], int(listed["paid_micro"])) == ("payee", offered.least_micro)
    assert "has ended" in quorate(network.home, "channel", "close", "provider-1").stdout
    after = client.account().balance_micro, client.account("provider-1").balance_micro
    assert (before[0] - after[0], after[1] - before[1]) == (offered.least_micro,) * 2
    assert not network.book().escrows_of(result.job)
    is_refused(quorate(network.home, "channel", "close", "0000beef"), "UnknownChannel", "quorate channel list")


def test_a_real_provider_proves_a_job_and_its_receipt_needs_the_proof(
    client: Quorate, network: Network, network_id: Digest, tmp_path: Path
) -> None:
    job = client.submit(proved_draft(21, prove_ms=120_000))
    assert decode(client.wait(job, 150).decrypt(), CallOutcome).results == (42,)
    receipt = until(lambda: (found := client.receipt(job)).settlement and found, 30)
    proof = SuppliedProof(network.blob(proof_digest(receipt)))
    assert check_json(to_json(receipt), network=network_id, proof=proof).seal == "stark"
    assert check_json(to_json(receipt), network=network_id).outcome == "unauthenticated"
    (tmp_path / "job.json").write_bytes(to_json(receipt))
    (tmp_path / "job.proof").write_bytes(proof.file or b"")
    done = verified(tmp_path / "job.json", "--network-id", network_id.hex(), home=tmp_path)
    assert done.returncode == error_codes.OK, done
    assert f"quorate verify {tmp_path / 'job.proof'} --program YOUR_COPY --job " in done.stderr

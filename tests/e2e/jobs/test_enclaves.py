"""Jobs in the simulated enclaves of real providers: what the provider's own process has, and what users are told."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from itertools import chain
from pathlib import Path

import pytest
from tests.products.shares.e2e.test_share_sessions import memory_of
from tests.support.commands import is_refused, quorate
from tests.support.networks import snapshot_provider
from tests.support.networks.dashboards import dashboard, words
from tests.support.networks.network import Network, children, content_of, is_gone, running, until
from tests.support.programs.images import busybox_image, require_containers
from tests.support.programs.runtimes import needs_runtime, runtimes_visible
from tests.support.repository import ROOT

import quorate.shares as qs
from quorate import Job, Quorate, job
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.errors import WrongKey
from quorate.execute.models.selftest import SQUARE
from quorate.model.outcome import Receipt
from quorate.node.deployment.configs import Switches
from quorate.privacy.tiers import tier_called
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow
REVERSE = ROOT / "examples" / "guests" / "reverse.wasm"
IN_ENCLAVE = ("--privacy", "enclave", "--allow", "sim-enclave")
WARNING = "SIMULATED enclave: its operator can read everything"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    switches = Switches(wire_log=True, sim_enclave=True)
    with runtimes_visible(), running(3, switches=switches, provider_entry=snapshot_provider.ENTRY) as started:
        yield started


def enclaves_of(network: Network, name: str) -> list[int]:
    return [pid for pid in network.workers(name) if b"quorate.enclave" in content_of(Path(f"/proc/{pid}/cmdline"))]


@pytest.mark.fresh
def test_at_the_prompt_it_is_refused_or_called_simulated(network: Network, tmp_path: Path) -> None:
    assert not any(enclaves_of(network, name) for name in network.providers), "none runs before the first job"
    (given := tmp_path / "x").write_text("hello")
    run, home, receipt = ("run", str(REVERSE), "--input", str(given)), network.home, str(tmp_path / "receipt.json")
    is_refused(quorate(home, *run, "--privacy", "enclave"), "NoAttestedMachine", "no attested machine here")
    is_refused(quorate(home, *run, "--proof", "attestation"), "ContradictoryOptions", "--privacy enclave")
    done = quorate(home, *run, *IN_ENCLAVE, "--proof", "attestation")
    assert (done.returncode, done.stdout, done.stderr.splitlines()[0]) == (0, "olleh", WARNING)
    assert WARNING in quorate(home, "result").stderr
    assert "(SIMULATED enclave)" in quorate(home, "list").stdout
    quorate(home, "receipt", "--out", receipt)
    verified = quorate(home, "verify", receipt)
    assert (verified.returncode, verified.stdout.split(".")[0]) == (10, "SIMULATED PARTS: sim-enclave")
    found = json.loads(quorate(home, "doctor", "--json", timeout_s=300).stdout)
    assert {row["tier"]: row["state"] for row in found["privacy"]}["enclave"] == "simulated"
    assert found["enclave_hardware"]["state"] == "absent"
    assert "software-rooted" in found["key_hardware"]["detail"]


def test_the_provider_has_only_ciphertext_of_input_result_and_log(network: Network, client: Quorate) -> None:
    """The same search finds all three after a sealed job, so it can find them."""
    needs_runtime("python-small")
    script = network.home / "client" / "loud.py"
    script.write_text("import sys\ntext = input()\nprint(text[::-1])\nprint(text.upper(), file=sys.stderr)")

    def found_after(*options: str) -> list[bool]:
        secret = "secret" + os.urandom(16).hex()
        (given := script.with_name("given")).write_text(secret * 999)
        needles, seen = [text.encode() for text in (secret, secret[::-1], secret.upper())], [False] * 3
        with snapshot_provider.taking_snapshots(network.home) as folder:
            done = quorate(network.home, "run", str(script), "--input", str(given), "--fuel", str(10**10), *options)
            assert secret[::-1] in done.stdout, done.stderr
            snapshots = snapshot_provider.snapshots_in(folder)
            assert snapshots
            pids = (*snapshots, *(network.process(name).pid for name in network.providers))
            for hay in chain(network.contents_but_of_client(), *map(memory_of, pids)):
                seen = [was or needle in hay for was, needle in zip(seen, needles, strict=True)]
        return seen

    assert found_after(*IN_ENCLAVE) == found_after(*IN_ENCLAVE) == [False, False, False]
    assert found_after() == [True, True, True]


def test_an_array_opens_only_with_the_key_of_its_job(network: Network, client: Quorate) -> None:
    builder = Job.builder().wasm(REVERSE).private_array([b"abc", b"xyz"]).with_ownership_proof().proof("attestation")
    draft = builder.privacy("enclave").allow("sim-enclave").build()
    one, other = client.run(draft), client.run(draft)
    assert ([part.written for part in one.elements()], one.simulated) == ([b"cba", b"zyx"], ("sim-enclave",))
    with pytest.raises(WrongKey):
        tier_called("enclave").owner.opener(one.outcome, network.keys(other.job))


def test_a_model_runs_in_the_enclave(client: Quorate) -> None:
    np = pytest.importorskip("numpy")
    pytest.importorskip("onnxruntime", reason="models need the extra [models]")
    builder = Job.builder().model(SQUARE, np.array([[1, 2], [3, 4]], "float32")).proof("attestation")
    result = client.run(client.fit(builder.privacy("enclave").allow("sim-enclave").build()).draft)
    assert (result.arrays()[0].tolist(), result.simulated) == ([[7, 10], [15, 22]], ("sim-enclave",))


def squares(numbers: list[int]) -> int:
    return sum(number * number for number in numbers)


def differing(one: object, other: object) -> set[str]:
    return {name for name in one.__struct_fields__ if getattr(one, name) != getattr(other, name)}


def terms(one: Receipt, other: Receipt) -> set[str]:
    """Without what is new in every job."""
    ones, others = ParsedReceipt(one), ParsedReceipt(other)
    fresh = {"nonce", "result_key", "ownership_key", "started_ms", "expires_ms"}
    fresh |= {"job", "roster", "audit_commitment", "settle_by_ms"}
    return (differing(ones.job.core, others.job.core) | differing(ones.agreement, others.agreement)) - fresh


def test_the_same_computation_in_the_jail_on_shares_and_in_the_enclave(network: Network, client: Quorate) -> None:
    needs_runtime("python-small")
    numbers, receipts = [3, 4, 12], list[Receipt]()
    on_shares = qs.program(lambda secret: qs.sum(secret * secret))
    function = job(home=str(network.home), proof="quorum", replication=3, runtime="python-small")(squares)
    for compute in (
        lambda: function(numbers),
        lambda: on_shares.run(qs.secret(numbers, range=(0, 20)), home=network.home),
        lambda: function.options(privacy="enclave", allow=["sim-enclave"])(numbers),
    ):
        assert compute() == 169
        receipts.append(client.receipt(client.wait_settled(client.list(1)[0].job).job))
    jail, shares, enclave = receipts
    reports = [check(receipt, network=jail.verdict.network) for receipt in receipts]
    assert [report.outcome for report in reports] == ["valid", "valid", "valid_simulated"]
    assert ["SIMULATED" in report.line for report in reports] == [False, False, True]

    assert terms(jail, enclave) == {"privacy", "demands", "attested"}
    assert differing(ParsedReceipt(jail).job.core.demands, ParsedReceipt(enclave).job.core.demands) == {
        "allow",
        "enclave_code",
    }
    assert differing(jail.verdict.vote, enclave.verdict.vote) <= {"tag", "log_tag"}
    assert [(bool(one.evidence), bool(one.program), bool(one.simulated)) for one in receipts] == [
        (False, False, False),
        (False, True, False),
        (True, False, True),
    ]
    about_the_tier = ("enclave", "evidence", "Sealed jobs", "drawn members could get", "ledger does not verify")
    assert not [
        line for line in set(jail.trust) ^ set(enclave.trust) if not any(word in line for word in about_the_tier)
    ]
    assert (
        len(
            {
                (one.genesis, tuple(step.name for step in report.steps))
                for one, report in zip(receipts, reports, strict=True)
            }
        )
        == 1
    )
    assert ParsedReceipt(shares).job.core.privacy == ("shares",)


def test_receipts_of_container_shares_and_enclave_differ_only_where_they_must(tmp_path: Path) -> None:
    require_containers()
    needs_runtime("python-small")
    image = tmp_path / "image.tar"
    image.write_bytes(busybox_image("bash"))
    command = ["bash", "-c", "while read n; do ((sum += n * n)); done; echo $sum"]
    request = RunRequest(program=image, container=True, repeatable=True, arguments=command, inputs=[b"3\n4\n12\n"])
    on_shares = qs.program(lambda secret: qs.sum(secret * secret))
    receipts = []
    switches = Switches(sim_enclave=True, containers=True)
    with runtimes_visible(), running(3, switches=switches) as network, network.client() as client:
        function = job(home=str(network.home), replication=3, runtime="python-small")(squares)
        in_enclave = function.options(privacy="enclave", allow=["sim-enclave"])
        for compute in (
            lambda: int(client.run(client.fit(builder_of(request).build()).draft).decrypt()),
            lambda: on_shares.run(qs.secret([3, 4, 12], range=(0, 20)), home=network.home),
            lambda: in_enclave([3, 4, 12]),
        ):
            assert compute() == 169
            receipts.append(client.receipt(client.wait_settled(client.list(1)[0].job).job))
    container, shares, enclave = receipts
    reports = [check(receipt, network=container.verdict.network) for receipt in receipts]
    assert [report.outcome for report in reports] == ["valid", "valid", "valid_simulated"]
    assert len({tuple(step.name for step in report.steps) for report in reports}) == 1
    # Each tier takes another kind of program, and the kind decides how it is limited, priced and voted on.
    of_program = {
        "program",
        "sealed_modules",
        "input_media",
        "engine",
        "limits",
        "scratch_bytes",
        "timeouts",
        "price_max_micro",
        "proof",
        "pays_split_vote",
    }
    assert terms(container, shares) - of_program == {"privacy", "demands", "results", "by_neighbourhood"}
    assert terms(container, enclave) - of_program == {"privacy", "demands", "attested"}
    parts = [{name for name in Receipt.__struct_fields__ if getattr(receipt, name)} for receipt in receipts]
    assert [present ^ parts[0] for present in parts[1:]] == [{"program"}, {"evidence", "simulated"}]


def test_the_dashboard_asks_for_the_allowance_and_marks_the_job(network: Network, client: Quorate) -> None:
    builder = Job.builder().wasm(REVERSE).private_input(b"abc").with_ownership_proof().proof("attestation")
    done = client.run(builder.privacy("enclave").allow("sim-enclave").build())
    files = {"program": ("reverse.wasm", REVERSE.read_bytes()), "input": ("x", b"abc")}
    with dashboard(network.home) as board:
        assert "simulated: sim-enclave" in board.read(f"/jobs/{done.job}")
        assert "simulated: sim-enclave" in board.read("/providers")
        refused, quoted = (
            words(board.http.post("/submit/quote", data={"privacy": "enclave", "allow": allow}, files=files).text)
            for allow in ("", "sim-enclave")
        )
    assert "no attested machine here" in refused.lower()
    assert "simulated: sim-enclave" in quoted


@pytest.mark.spoils
def test_enclave_and_workers_die_with_their_provider(network: Network, client: Quorate) -> None:
    builder = Job.builder().wasm(REVERSE).private_input(b"abc").with_ownership_proof().replication(3)
    draft = builder.privacy("enclave").allow("sim-enclave").build()
    client.run(draft)
    (killed,) = enclaves_of(network, "provider-2")
    os.kill(killed, signal.SIGKILL)
    assert client.run(draft).decrypt() == b"cba", "the provider starts another"
    (enclave,) = enclaves_of(network, "provider-1")
    family = [enclave, *children(enclave)]
    network.kill("provider-1")
    until(lambda: all(map(is_gone, family)), 10)

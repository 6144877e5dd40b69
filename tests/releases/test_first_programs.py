"""Names and flags that only programs of release 0.1.0 use still do what they did there."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import Network, running
from tests.support.repository import ROOT
from tests.support.values import made

from quorate import Job, JobView, Policy, Receipt, UserError
from quorate.api.http_forms import form_of
from quorate.client.drafting.builder import Builder
from quorate.execute.bytecode.compiler.program import Compiled, compile_contract
from quorate.execute.bytecode.host import Call, Context
from quorate.execute.bytecode.reference import run
from quorate.execute.bytecode.replica import Replica
from quorate.execute.bytecode.state import State
from quorate.execute.bytecode.verify import load
from quorate.model.claim import DeliveryAck
from quorate.model.serialization.codec import decode
from quorate.node.deployment import localnet
from quorate.node.roles.requester.views import marked

pytestmark = pytest.mark.slow

DOUBLE = "from mhr import export\n\n@export\ndef double(n: int) -> int:\n    return 2 * n\n"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with running(nodes=4) as started:
        yield started


def reversing() -> Builder:
    return Job.builder().wasm(ROOT / "examples" / "guests" / "reverse.wasm").public_input(b"live")


def test_the_old_import_paths_compile_and_run_a_contract() -> None:
    compiled = compile_contract(DOUBLE, "double.py")
    assert isinstance(compiled, Compiled)
    contract = load(compiled.container)
    assert [export.name for export in contract.container.exports] == ["double"]
    assert run(contract, Call("double", (21,)), State(), Context(bytes(16), bytes(16))).results == (42,)
    assert Replica(compiled).call("double", 4).results == (8,)


def test_defaults_that_are_none_now_have_their_old_values() -> None:
    assert (reversing().proof("rerun").build().proof.one_in, localnet.NODES) == (10, 4)


def test_a_policy_becomes_the_demands_and_drops_none() -> None:
    policy = Policy(require_post_quantum=True, jail_layers_min=("seccomp",), allow=("sim-enclave",), reputation_min=7)
    draft = reversing().operators("acme").no_ray().policy(policy).build()
    assert draft.policy == policy
    assert (draft.demands.reputation_min, draft.demands.operators, draft.demands.no_ray) == (7, ("acme",), True)


def test_phase_is_doing_also_from_a_node_that_does_not_send_it(network: Network) -> None:
    client, form = network.client(), form_of(JobView)
    sent = json.loads(form.write(marked(client.wait_settled(client.submit(reversing().build())), "wrong")))
    assert sent.pop("phase") == sent["doing"] == "completed, WRONG"
    assert form.read(json.dumps(sent).encode()).phase == "completed, WRONG"


def test_a_receipt_without_a_result_has_no_delivery() -> None:
    assert made(Receipt, deliveries=()).delivery is None


def test_a_policy_that_no_provider_meets_stops_the_job(network: Network) -> None:
    client = network.client()
    demanding = reversing().policy(Policy(False, (), (), reputation_min=10_000)).build()
    with pytest.raises(UserError, match="reputation"):
        client.wait(client.submit(demanding))
    assert client.wait(client.submit(reversing().policy(Policy(False, (), (), 0)).build())).decrypt() == b"evil"


def test_phase_delivery_and_the_flag_receipt(network: Network, tmp_path: Path) -> None:
    client, file = network.client(), str(tmp_path / "receipt.json")
    job = client.submit(reversing().replication(3).build())
    client.wait(job)
    assert json.loads(quorate(network.home, "compute", "status", job, "--json").stdout)["phase"] == "completed"
    acknowledged = decode(client.receipt(job).delivery.body, DeliveryAck)
    assert acknowledged.result_digest == network.result_view(job).delivered[0].result_digest
    assert quorate(network.home, "compute", "receipt", job, "--out", file).returncode == 0
    done = quorate(network.home, "verify", "--receipt", file)
    assert (done.returncode, done.stdout[:6]) == (0, "valid:")


def test_a_call_gets_the_proof_that_it_names_or_is_refused(network: Network) -> None:
    client = network.client()
    call = ("contract", "call", client.deploy(compile_contract(DOUBLE, "double.py").binary), "double", "--arg", "n=4")
    jobs = len(client.list())
    is_refused(quorate(network.home, *call, "--replication", "5"), "ContradictoryOptions", "replication", "3 of 4")
    assert len(client.list()) == jobs
    done = quorate(network.home, *call, "--replication", "3", "--proof", "quorum", "--json")
    told = json.loads(done.stdout)
    assert told["results"] == [8]
    assert client.status(told["job"]).agreed >= 3
    assert "run by 4 providers" in done.stderr

"""Providers that present credentials, their audits, and the example models, on one network of real processes."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import chdir
from pathlib import Path

import pytest
from tests.support.commands import is_refused
from tests.support.commands import quorate as command
from tests.support.models.example_models import MODELS, NAMES
from tests.support.networks import rogue_provider
from tests.support.networks.network import Network, running, until
from tests.support.programs import guests
from tests.support.programs.runtimes import needs_runtime, runtimes_visible
from tests.support.repository import ROOT

from quorate import Job, Quorate
from quorate.api.error_codes import TABLE
from quorate.client.credentials.store import CredentialStore
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.errors import WrongResult
from quorate.model.users.grant import did_of

pytestmark = pytest.mark.slow

pytest.importorskip("openvc")
POLICY = """policy = "togo"
version = 1
authorities = ["{office}"]
needed = 1
issuers = ["{issuer}"]
[[rule]]
name = "anything else"
allow = "true"
[[rule]]
name = "restricted data stays in TG"
deny = 'job.data_class == "restricted" && offer.proven.region != "TG"'
"""


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with runtimes_visible(), running(3) as started:
        yield started


def answer(network: Network, *words: str) -> dict:
    done = command(network.home, "credential", *words, "--json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def runs_on(client: Quorate, network: Network, replicas: int = 1) -> set[str]:
    """Who runs a job with restricted data. Empty if it is refused."""
    builder = Job.builder().wasm(guests.REVERSE).private_input(b"parcels").with_ownership_proof()
    builder = builder.proof("trust").away() if replicas == 1 else builder.replication(replicas)
    if (quote := client.quote(draft := builder.labels(data_class="restricted").build())).error:
        assert "stays in TG" in str(quote)
        return set()
    result = client.wait(client.submit(draft), 30)
    return {network.name_of(one.member) for one in result.outcome.delivered}


def as_job(name: str, *arguments: str):
    needs_runtime("python-small")
    files = [path.name for path in MODELS.glob(f"{name}*.json")]
    request = RunRequest(program=f"{name}.py", files=files, arguments=arguments, runtime="python-small")
    with chdir(MODELS):
        return builder_of(request)


def test_ten_thousand_agents_give_one_hash_on_several_nodes_and_natively(client: Quorate) -> None:
    result = client.run(client.fit(as_job("agents").replication(3).build()).draft)
    native = subprocess.run([sys.executable, "agents.py"], cwd=MODELS, capture_output=True, check=True).stdout
    assert client.status(result.outcome.job.hex()).agreed >= 2
    assert result.decrypt() == native
    assert json.loads(native)["people"] == 10_000


@pytest.mark.parametrize("name", NAMES)
def test_a_model_passes_its_check_in_the_runtime(client: Quorate, name: str) -> None:
    result = client.run(client.fit(as_job(name, "check").proof("trust").away().build()).draft)
    assert json.loads(result.decrypt())["passed"] is True


@pytest.mark.spoils
def test_only_a_provider_that_proves_its_region_gets_restricted_data(network: Network, client: Quorate, tmp_path):
    cabinet, nodes = CredentialStore(network.home), {name: did_of(node) for name, node in network.ids.items()}
    made = answer(network, "issue", "node", "provider-1", "--claim", "region=TG", "--claim", "owner=Lome")
    policy = tmp_path / "policy.toml"
    policy.write_text(POLICY.format(office=nodes["client"], issuer=made["issuer"]))
    for verb in ("sign", "publish"):
        assert (done := command(network.home, "policy", verb, str(policy))).returncode == 0, done.stderr
    assert runs_on(client, network) == set()

    # The second provider has the word of a stranger, and the third has that of another region.
    stranger = CredentialStore(network.home, "stranger")
    stranger.present(stranger.issue("node", nodes["provider-2"], {"region": "TG"}).id, ["region"])
    cabinet.present(cabinet.issue("node", nodes["provider-3"], {"region": "GH"}).id, ["region"])
    shown = answer(network, "present", made["id"], "--claim", "region")
    assert shown["claims"] == {"region": "TG"}
    assert until(lambda: runs_on(client, network), 20, 0.5) == {"provider-1"}
    assert runs_on(client, network, replicas=2) == set()

    cabinet.set_status(made["id"], "suspended")
    assert runs_on(client, network) == set()
    cabinet.set_status(made["id"], "valid")
    assert runs_on(client, network) == {"provider-1"}
    answer(network, "revoke", made["id"])
    assert runs_on(client, network) == set()
    is_refused(command(network.home, "credential", "show", made["id"]), "RevokedCredential", "revoked")


@pytest.mark.spoils
def test_a_wrong_answer_to_an_audit_suspends_the_credential(network: Network) -> None:
    cabinet, way = CredentialStore(network.home), network.home / "provider-2" / rogue_provider.WAY
    made = cabinet.issue("node", did_of(network.ids["provider-2"]), {"audited": "yes"})
    audit = ("audit", str(ROOT / "examples/guests/reverse.wasm"), "--node", made.subject)
    assert answer(network, *audit)["found"] == "right"
    assert cabinet.check(made.id, [made.issuer])

    network.kill("provider-2")
    network.respawn("provider-2", (str(Path(rogue_provider.__file__)),))
    until(lambda: network.client().network().peers == 4, 30, 0.1)
    network.await_standing()
    way.write_text("wrong_byte")  # only now, because it would fail its self-test
    done = command(network.home, "credential", *audit, "--json")
    assert done.returncode == TABLE[WrongResult].exit_code, done
    assert json.loads(done.stdout)["suspended"] == [made.id]
    assert [one.fault for one in cabinet.issued() if one.id == made.id] == ["is suspended"]

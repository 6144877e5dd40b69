"""The Go SDK against the vectors, against Python and against a real network. The first run compiles for a minute."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest
from tests.support.documents import blocks, run_document
from tests.support.long_mode import FRESH, long_mode_only, sample
from tests.support.networks.network import QUICK_REFUNDS, running, until
from tests.support.networks.served_counter import serve_counter
from tests.support.networks.sites import answer, homes
from tests.support.networks.sleepers import run_past_sleepers
from tests.support.page_selection import takes_turns
from tests.support.programs import guests
from tests.support.programs.data_sets import PEEK, peek
from tests.support.programs.runtimes import runtimes_visible
from tests.support.repository import ROOT
from tests.support.shares import plan_vectors
from tests.support.verification import published_receipts
from tests.world.jobs.test_proofs_demanded import proved_receipt
from wasmtime import wat2wasm

from quorate.client.keys.keyring import Keyring
from quorate.client.pseudonyms import new_pseudonym
from quorate.client.teams.tenant_join import join_tenant
from quorate.execute.contract_wasm.from_bytecode.module import contract_module
from quorate.home.config import TcpListener, api_url
from quorate.language.assembler import assemble
from quorate.language.verify import load
from quorate.model.responses.access_views import Quotas
from quorate.node.deployment.configs import Switches
from quorate.receipt.verify import check_json

SDK = ROOT / "sdk" / "go"
GO_TEST = "go test -count=1 -vet=all"
"""With another choice of checks, Go would vet the standard library again."""
pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not shutil.which("go"), reason="needs Go 1.27"),
]


def run(command: str, **variables: str) -> str:
    done = subprocess.run(command.split(), cwd=SDK, env=os.environ | variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_values_receipts_and_the_sealed_job_equal_those_of_python(tmp_path: Path) -> None:
    (proved := tmp_path / "receipt.json").write_bytes(proved_receipt()[0])
    assert run(f"{GO_TEST} ./...", QUORATE_PROVED_RECEIPT=str(proved)).count("ok  ") == 5
    assert run(f"{run('go env GOROOT').strip()}/bin/gofmt -l .") == ""
    assert [path.name for path in SDK.rglob("*.go") if path.read_text().count("\n") > 500] == ["types.go"]


def test_at_a_real_node(tmp_path: Path) -> None:
    files = {
        "talk.wasm": guests.TALKER,
        "talk.input": guests.talk(b"hello\n", 1),
        "endless.input": guests.talk(b"hello"),
        "peek.wasm": bytes(wat2wasm(PEEK)),
        "peek.input": peek("a", 0, 9) + peek("b/long", 4 * 2**20, 9),
        "talk.log": b"hello\nthe end\n",
        "spin.wasm": guests.spin(1).build().module,
        "counter.mhb": assemble((ROOT / "examples/contracts/counter.mha").read_text()),
    }
    files["counter.wasm"] = contract_module(load(files["counter.mhb"]))
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    switches = Switches(door=TcpListener("127.0.0.1:0"))
    with runtimes_visible("python-small"), running(4, switches=switches, windows=QUICK_REFUNDS) as network:
        home, client, guest = network.home, network.client(), new_pseudonym("guest", network.home)
        client.access.add_tenant("guests")
        asyncio.run(join_tenant(client.access.invite("guests", "submitter").invitation, home, guest.user))
        (home / guest.user / "vault.key").unlink()  # Go makes a new one
        job = client.run(guests.private(guests.REVERSE, b"python")).job
        client.grants.add(job, guest.did)
        keyring = Keyring(home / "client")
        keyring.rotate(os.urandom)
        given = {"JOB": job, "TOKEN": client.access.new_token("reader", ["jobs:read"]).token, "FILES": str(tmp_path)}
        client.access.add_tenant("slow", Quotas(rate=10))
        given["SLOW"] = client.access.new_token("slow", ["jobs:read"], tenant="slow").token
        client.access.add_tenant("poor", credits_micro=300_000)
        client.access.add_tenant("capped", Quotas(spend_day_micro=250_000))
        for name in ("poor", "capped"):
            invitation = client.access.invite(name, "submitter").invitation
            asyncio.run(join_tenant(invitation, home, new_pseudonym(name, home).user))
        for name in ("search", "matmul"):
            answer(home, "function", "add", name)
        until(lambda: len(client.market(function="matmul").offers) == 4, 120, 0.5)
        serve_counter(home, tmp_path)
        run(f"{GO_TEST} -tags live .", QUORATE_HOME=str(home), URL=api_url(home / "node"), **given)
        assert check_json((tmp_path / "jury.json").read_bytes(), network=client.parties.network).outcome == "valid"
        report = check_json((tmp_path / "receipt.json").read_bytes(), network=client.parties.network)
        (keyring.folder / "vault.key").unlink()  # Go has sealed with the newest
        assert (report.outcome, client.result(report.job).decrypt()) == ("valid", b"desserts")
        assert network.client(guest.user).logs(client.page(text="talk").jobs[0].job) == files["talk.log"]


def test_the_activations_of_a_split_job_are_not_given_as_its_answer() -> None:
    from tests.support.models.split_models import split_job

    with running(1) as network:
        given = {"QUORATE_HOME": str(network.home), "SPLIT": split_job(network.home)}
        assert "--- PASS" in run(f"{GO_TEST} -tags live -v -run TestASplitJob .", **given)


def test_a_check_gives_its_key_to_sleepers_and_waits_for_them() -> None:
    with running(4) as network:
        command = f"{GO_TEST} -tags live -run WhileProvidersSleep ."
        assert run_past_sleepers(network, lambda: run(command, QUORATE_HOME=str(network.home), ASLEEP="1")) == b"awake"


def test_the_readme_shows_the_example() -> None:
    (shown,) = (block.text for block in blocks((SDK / "README.md").read_text()) if block.kind == "go")
    assert shown in (SDK / "example/main.go").read_text().replace("\n\t", "\n")


@takes_turns(SDK / "README.md")
def test_the_readme_word_for_word(monkeypatch: pytest.MonkeyPatch) -> None:
    """Go keeps its settings and its caches, although the home is new."""
    for name in ("GOENV", "GOPATH", "GOCACHE", "GOMODCACHE"):
        monkeypatch.setenv(name, run(f"go env {name}").strip())
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    with runtimes_visible("python-small"), homes() as home:
        monkeypatch.setenv("XDG_CONFIG_HOME", os.environ.get("XDG_CONFIG_HOME") or str(Path.home() / ".config"))
        run_document(
            SDK / "README.md", ROOT, os.environ | {"HOME": str(home), "QUORATE_HOME": str(home / "q")}, frozenset()
        )


@pytest.mark.slow
def test_both_verifiers_agree_on_genuine_and_damaged_evidence(tmp_path: Path) -> None:
    from tests.support.verification.evidence_vectors import write_fresh

    run(
        f"{GO_TEST} ./internal/attestation",
        QUORATE_VECTORS=write_fresh(tmp_path, Random(FRESH), sample(10, large=30)),
    )


@long_mode_only
def test_both_verifiers_agree_on_fresh_forgeries_and_plans(tmp_path: Path) -> None:
    from tests.support.verification.check_specimens import checks_at_random
    from tests.support.verification.receipt_specimens import at_random

    (tmp_path / "receipts").mkdir()
    fresh = [*at_random(Random(FRESH), 150), *checks_at_random(Random(FRESH), 150)]
    published_receipts.write(fresh, tmp_path / "receipts")
    (tmp_path / "plans.json").write_text(plan_vectors.text(FRESH, 60))
    run(f"{GO_TEST} -run Published ./receipt", QUORATE_VECTORS=str(tmp_path))

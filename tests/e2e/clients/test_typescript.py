"""The TypeScript SDK against the vectors, against Python and against a real network, in Node and in Chromium."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from typing import Any

import pytest
from tests.support import typescript
from tests.support.documents import blocks, run_document
from tests.support.long_mode import FRESH, LARGE, long_mode_only, sample
from tests.support.networks.network import Network, running, until
from tests.support.networks.served_counter import serve_counter
from tests.support.networks.sites import homes
from tests.support.networks.sleepers import run_past_sleepers
from tests.support.page_selection import takes_turns
from tests.support.programs.data_sets import PEEK, peek
from tests.support.programs.guests import GUESTS, REVERSE, TALKER, private, talk
from tests.support.programs.runtimes import runtimes_visible
from tests.support.repository import ROOT, repository_files
from tests.support.shares import plan_vectors
from tests.support.typescript import SDK, TOOLS, in_node, run
from tests.support.verification import published_receipts
from tests.world.jobs.test_proofs_demanded import proved_receipt
from wasmtime import wat2wasm

import quorate
from quorate.client.teams.tenant_join import join_tenant
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity, verify
from quorate.crypto.wrapping import SealKey, unwrap
from quorate.execute.contract_declaration import contract_of
from quorate.execute.kinds.contract import CALLED, CALLED_WASM
from quorate.home.config import TcpListener, api_url
from quorate.language.assembler import assemble
from quorate.model.job import JobCore
from quorate.model.responses.access_views import Quotas
from quorate.model.serialization.codec import decode, encode
from quorate.node.deployment.configs import Switches
from quorate.receipt.verify import check_json

pytestmark = [pytest.mark.timeout(900), pytest.mark.slow]
VECTOR = json.loads((ROOT / "tests/vectors/sealed_job.json").read_text())
PROGRAM = REVERSE.read_bytes().hex()
Given = dict[str, Any]


@pytest.fixture(scope="module", autouse=True)
def built() -> None:
    if not shutil.which("npm"):
        pytest.skip("needs Node 26 or newer")
    typescript.build()


@pytest.fixture(scope="module")
def origin() -> Iterator[str]:
    with typescript.site() as address:
        yield address


@pytest.fixture(scope="module")
def network(origin: str) -> Iterator[Network]:
    with running(switches=Switches(door=TcpListener("127.0.0.1:0", origins=(origin,)))) as started:
        yield started


def command(home: Path, *words: str | Path) -> Any:
    return json.loads(run("env", f"QUORATE_HOME={home}", sys.executable, "-m", "quorate", *words, "--json"))


def with_a_job(home: Path) -> Given:
    with quorate.connect(home) as client:
        return {"home": home, "program": PROGRAM, "other": client.run(private(REVERSE, b"nohtyP morf")).job}


@pytest.fixture(scope="module")
def owner(network: Network) -> Given:
    return with_a_job(network.home)


def joined(network: Network, name: str, **terms: Any) -> Path:
    """The home of a person in a new tenant."""
    with quorate.connect(network.home) as client:
        client.access.add_tenant(name, **terms)
        asyncio.run(join_tenant(client.access.invite(name, "submitter").invitation, network.home / name))
    return network.home / name


@pytest.fixture(scope="module")
def tenant(network: Network) -> Given:
    return with_a_job(joined(network, "research"))


def at_the_door(network: Network, given: Given) -> Given:
    return given | {"url": api_url(network.home / "node")}


@pytest.mark.parametrize("name", ["values", "receipts", "answers", "sealing", "releases"])
def test_offline(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A small sample has every valid value, and a fifth of the refused ones of each type."""
    if not LARGE:
        monkeypatch.setenv("REFUSED_PART", f"{FRESH % 5}/5")
    assert run("node", "--test", "--test-reporter=dot", f"test/{name}.test.js").startswith(".....")


def test_a_service_takes_each_message_once(network: Network, tenant: Given, tmp_path: Path) -> None:
    given = {"owner": network.home, "home": tenant["home"]}
    given["receipt"] = serve_counter(network.home, tmp_path).read_text()
    said = in_node("stories", "service", at_the_door(network, given))
    assert said.startswith("valid: 3 of 4 members gave this answer; message 1 of book")


def require_the_bytes_of_python(made: Given) -> None:
    for name in ("job", "job_id", "ciphertext_digest", "kept", "output"):
        assert made[name] == VECTOR[name], name
    assert made["granted_output"] == VECTOR["output"]
    data = {name: bytes.fromhex(text) for name, text in (VECTOR | made).items() if isinstance(text, str)}
    assert unwrap(SealKey(data["member_seed"]), data["wrap"], data["input_info"]).hex() == "".join(VECTOR["draws"][1:3])
    who = Identity.from_bytes(data["identity_file"])
    verify(who.node_id, who.bundle, "batch", decode(data["core"], JobCore).network, data["job_id"], data["signature"])


def test_node_seals_the_bytes_of_python() -> None:
    require_the_bytes_of_python(in_node("anywhere", "replay", VECTOR))


@pytest.mark.parametrize("who", ["owner", "tenant"])
def test_a_job_from_python_opens_in_node_and_back(who: str, request: pytest.FixtureRequest) -> None:
    given = request.getfixturevalue(who)
    told = in_node("stories", "thereAndBack", given)
    assert told["other"] == "from Python"
    with quorate.connect(given["home"]) as client:
        assert client.wait(told["id"]).decrypt() == b"from Node" * 40_000
        assert check_json(told["receipt"].encode(), network=value_digest(client.genesis)).outcome == "valid"


def test_arrays_arguments_the_live_log_and_cancelling(network: Network) -> None:
    programs = {"totals": (GUESTS / "csv_total.wasm").read_bytes().hex(), "talker": TALKER.hex()}
    told = in_node("stories", "commands", {"home": network.home, "endless": talk(b"hello").hex(), **programs})
    assert told == {"sums": ["4;6\n", "5;6\n"], "live": "hello"}


def test_a_job_that_names_no_proof_is_checked_or_stops(network: Network) -> None:
    told = in_node("stories", "usualCheck", {"home": network.home, "program": PROGRAM})
    assert told == [[f"among {count} operators", place == 3] for place, count in enumerate((4, 3, 2, 4))]


@pytest.mark.parametrize(("name", "error"), [("poor", "UnaffordableJob"), ("capped", "QuotaReached")])
def test_the_check_does_not_yield_to_balance_and_quota(network: Network, name: str, error: str) -> None:
    terms = {"credits_micro": 300_000} if name == "poor" else {"quotas": Quotas(spend_day_micro=250_000)}
    told = in_node("stories", "withFewCredits", {"home": joined(network, name, **terms), "program": PROGRAM})
    assert told == [error, "3 of 3 agree"]


def test_a_data_set_is_sent_read_and_removed(network: Network) -> None:
    given = {"program": wat2wasm(PEEK).hex(), "input": (peek("a", 0, 9) + peek("b/long", 4 * 2**20, 9)).hex()}
    assert in_node("stories", "dataSet", {"home": network.home, **given}) == "firstthe end"


def test_a_contract_is_deployed_and_called(network: Network) -> None:
    counter = assemble((ROOT / "examples/contracts/counter.mha").read_text())
    contract = in_node("stories", "contracts", {"home": network.home, "counter": counter.hex()})
    assert network.client().contract(contract).head.balance_micro == 100


def test_a_function_is_called_by_its_name(network: Network, tenant: Given) -> None:
    for name in ("search", "matmul"):
        command(network.home, "function", "add", name)
    until(lambda: len(network.client().market(function="matmul").offers) == 4, 120, 0.5)
    in_node("stories", "functions", tenant)


@pytest.mark.parametrize("story", ["channel", "auction"])
def test_a_sealed_job_is_bought_by(story: str, owner: Given, client: quorate.Quorate) -> None:
    client.wait_all([view.job for view in client.list()])  # a late refund would change the balance during the story
    in_node("stories", story, owner)


def test_a_jury_is_called_and_only_python_calls_its_receipt_valid(network: Network, owner: Given) -> None:
    receipt = in_node("stories", "dispute", owner)
    assert check_json(receipt.encode(), network=value_digest(network.genesis)).outcome == "valid"


def test_both_kinds_of_contracts_declare_the_same_as_in_python() -> None:
    codes = (CALLED, CALLED_WASM)
    assert in_node("stories", "declared", [code.hex() for code in codes]) == [
        encode(contract_of(code)).hex() for code in codes
    ]


def test_a_grant_and_an_older_vault_open_a_job(owner: Given, tenant: Given) -> None:
    with pytest.raises(AssertionError, match="UnknownJob"):
        in_node("stories", "opens", {"home": tenant["home"], "id": owner["other"]})
    with quorate.connect(owner["home"]) as giver, quorate.connect(tenant["home"]) as taker:
        giver.grants.add(owner["other"], taker.grants.address())
    command(owner["home"], "key", "rotate")
    for who in (owner, tenant):
        assert in_node("stories", "opens", {"home": who["home"], "id": owner["other"]}) == "from Python"


def test_the_activations_of_a_split_job_are_not_given_as_its_answer(network: Network) -> None:
    from tests.support.models.split_models import split_job

    with pytest.raises(AssertionError, match=r"MissingTail.*activations, not the answer"):
        in_node("stories", "opens", {"home": network.home, "id": split_job(network.home)})


def test_a_node_that_lies_gets_no_key_and_passes_off_no_result(network: Network, tenant: Given) -> None:
    in_node("stories", "lyingNode", at_the_door(network, tenant))


def test_lost_answers_make_no_second_job(network: Network, tenant: Given) -> None:
    in_node("stories", "badLine", at_the_door(network, {"home": tenant["home"], "program": PROGRAM}))


def test_a_client_pauses_when_the_node_asks_for_it(network: Network) -> None:
    assert in_node("stories", "tooFast", {"home": joined(network, "slow", quotas=Quotas(rate=5))}) == []


def test_a_key_without_a_role_is_told_so(network: Network, owner: Given) -> None:
    in_node("stories", "withoutRole", at_the_door(network, owner))


def test_a_token_reads_and_opens_nothing(network: Network, owner: Given) -> None:
    made = command(network.home, "token", "new", "reader", "--scope", "jobs:read", "--scope", "results:read")
    assert in_node("stories", "withToken", at_the_door(network, owner | made)) == "completed"


def test_chromium_seals_the_same_bytes_verifies_and_runs_a_job(network: Network, tenant: Given, origin: str) -> None:
    pytest.importorskip("playwright", reason="needs `make guests`")
    if not shutil.which("chromium"):
        pytest.skip("needs the package chromium")
    files = {"key": "identity.key", "vault": "vault.key"}
    given = {name: (tenant["home"] / "client" / file).read_bytes().hex() for name, file in files.items()}
    given |= {"network": value_digest(network.genesis).hex(), "program": PROGRAM, "other": tenant["other"]}
    cases = list({(case["outcome"], case["step"]): case for case in published_receipts.cases()}.values())
    with typescript.chromium() as in_page:
        for path in ("/", "/strict"):
            made = in_page(origin + path, "replay", VECTOR)
            require_the_bytes_of_python(made)
            assert made["quick"] == (path == "/")
        found = in_page(
            origin, "findings", [[published_receipts.file_of(case).decode(), case["network"]] for case in cases]
        )
        assert found == [[case["outcome"], case["step"]] for case in cases]
        told = in_page(origin, "overFetch", at_the_door(network, given))
    assert (told["state"], told["proved"], told["other"]) == ("completed", True, "from Python")
    with quorate.connect(tenant["home"]) as client:
        assert client.wait(told["id"]).decrypt() == b"from a page"


@pytest.mark.spoils
def test_a_client_goes_on_when_the_node_is_back(network: Network, tenant: Given, tmp_path: Path) -> None:
    """It signs in at the socket, because the TCP API comes back at another port."""
    address = shutil.copytree(tenant["home"] / "client", tmp_path / "client") / "door.json"
    shutil.copy(tenant["home"] / "network.cbor", tmp_path)
    address.write_text(json.dumps(json.loads(address.read_text()) | {"url": f"unix:{network.home}/node/door.sock"}))
    given = {"home": tmp_path, "program": PROGRAM, "pid": network.process("node").pid}
    with ThreadPoolExecutor() as pool:
        told = pool.submit(in_node, "stories", "restart", given)
        until(lambda: (told.done() and told.result()) or not network.alive("node"), 120)
        network.respawn("node")
        assert told.result() == ["completed", "again"]


def test_a_check_gives_its_key_to_sleepers_and_waits_for_them() -> None:
    with running(4) as network:
        given = {"home": network.home, "program": PROGRAM}
        assert run_past_sleepers(network, lambda: in_node("stories", "submits", given)) == b"awake"


def test_a_python_script_with_files_and_a_log_over_tls(tmp_path: Path) -> None:
    key, certificate = str(tmp_path / "key.pem"), str(tmp_path / "door.pem")
    names = ("-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1")
    run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", *names, "-keyout", key, "-out", certificate)
    switches = Switches(door=TcpListener("127.0.0.1:0", certificate, key))
    with runtimes_visible("python-small"), running(1, switches=switches) as network:
        home = joined(network, "remote")
        assert in_node("stories", "script", {"home": home}) == ["123", "done\n", True]
        address = home / "client" / "door.json"
        address.write_text(json.dumps(json.loads(address.read_text()) | {"authority": ""}))
        with pytest.raises(AssertionError, match=r"NoNetwork.*self.signed"):
            in_node("stories", "script", {"home": home})


def scripts_of_the_readme() -> list[str]:
    return [block.text for block in blocks((SDK / "README.md").read_text()) if block.kind == "js"]


def test_the_readme_shows_the_example() -> None:
    assert scripts_of_the_readme()[0].strip() == (SDK / "example/sales.mjs").read_text().strip()


@takes_turns(SDK / "README.md")
def test_the_readme_word_for_word_with_the_packed_package(monkeypatch: pytest.MonkeyPatch) -> None:
    """npm keeps its settings and its cache, although the home is new."""
    for name in ("userconfig", "cache"):
        monkeypatch.setenv(f"npm_config_{name}", run("npm", "config", "get", name).strip())
    monkeypatch.setenv("npm_config_prefer_offline", "true")
    monkeypatch.setenv("npm_config_audit", "false")
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    with runtimes_visible("python-small"), homes() as home:
        monkeypatch.setenv("HOME", str(home))
        monkeypatch.setenv("QUORATE_HOME", str(home / "q"))
        checkout, folder, down = home / "checkout", home / "first-job", "quorate localnet down"
        shutil.copytree(SDK, checkout / "sdk/typescript", ignore=shutil.ignore_patterns("node_modules", "dist"))
        run_document(SDK / "README.md", checkout, os.environ, frozenset({down}))
        for name in ("all.mjs", "all.mts"):
            (folder / name).write_text("\n".join(scripts_of_the_readme()))
        said = run("node", "all.mjs", folder=folder)
        assert re.search(r"\[ 'one', 'two' \]\ntrue\npaid 110, left \d+\njob: ", said)
        types = ("--types", "node", "--typeRoots", SDK / "node_modules/@types")
        run(TOOLS / "tsc", "--strict", "--noEmit", "--module", "nodenext", *types, "all.mts", folder=folder)
        run(*down.split())


def test_style() -> None:
    run("npm", "run", "style")
    written = [path for path in repository_files() if path.suffix == ".ts" and "generated" not in path.parts]
    assert [path.name for path in written if path.read_text().count("\n") > 500] == []


@pytest.mark.slow
def test_both_verifiers_agree_on_genuine_and_damaged_evidence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from tests.support.verification.evidence_vectors import write_fresh

    monkeypatch.setenv("QUORATE_VECTORS", write_fresh(tmp_path, Random(FRESH), sample(10, large=30)))
    run("node", "--test", "--test-reporter=dot", "test/evidence.test.js")


@long_mode_only
def test_both_verifiers_agree_on_fresh_forgeries_and_plans(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from tests.support.verification.check_specimens import checks_at_random
    from tests.support.verification.receipt_specimens import at_random

    (tmp_path / "receipts").mkdir()
    fresh = [*at_random(Random(FRESH), 150), *checks_at_random(Random(FRESH), 150)]
    published_receipts.write(fresh, tmp_path / "receipts")
    (tmp_path / "plans.json").write_text(plan_vectors.text(FRESH, 60))
    monkeypatch.setenv("QUORATE_VECTORS", str(tmp_path))
    run("node", "--test", "--test-reporter=dot", "--test-name-pattern=published", "test/receipts.test.js")


def test_the_receipt_of_a_proved_job_is_never_called_valid(tmp_path: Path) -> None:
    receipt, network = proved_receipt()
    (file := tmp_path / "receipt.json").write_bytes(receipt)
    script = f"""import {{ readFileSync }} from "node:fs"; import {{ verify }} from "{SDK}/dist/index.js";
    const {{ outcome, line }} = verify(readFileSync("{file}", "utf8"), {{ network: "{network}" }});
    console.log(outcome, line);"""
    said = run("node", "--input-type=module", "--eval", script)
    assert said.startswith("unauthenticated unknown: this package cannot check a proof stark")

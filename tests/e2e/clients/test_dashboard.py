"""`quorate dashboard` before a real network: first its pages as text, then in Chromium.

With QUORATE_SHOTS=FOLDER, the browser leaves a picture of each page there.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from random import Random
from typing import Any

import httpx2
import pytest
import pytest_asyncio
from msgspec.structs import replace
from tests.e2e.jobs.test_each import SHOW
from tests.support.commands import is_refused, quorate
from tests.support.fakes.apps import COUNTER
from tests.support.fakes.handlers import ECHO
from tests.support.long_mode import FRESH, LARGE
from tests.support.networks.dashboards import PATIENCE_S, Dashboard, dashboard, words
from tests.support.networks.network import QUICK_REFUNDS, Network, running, submitted_without_wraps, until
from tests.support.networks.served_counter import serve_counter
from tests.support.networks.sites import answer, homes, invitation, unused_address
from tests.support.programs import guests
from tests.support.programs.runtimes import runtimes_visible
from tests.support.repository import ROOT

from quorate import Job, Quorate, ResourceLimits, aconnect, connect
from quorate.attestation.simulated_chip import SimulatedChip
from quorate.dashboard import job_labels
from quorate.dashboard.app import BUTTONS, PAGES
from quorate.dashboard.menu import MENU
from quorate.dashboard.results import checked
from quorate.errors import BadCommitment, NoNetwork
from quorate.language.assembler import assemble
from quorate.market.amount_formatting import in_credits
from quorate.model.job import Job as SignedJob
from quorate.model.serialization.codec import decode

pytestmark = pytest.mark.slow
WINDOWS = QUICK_REFUNDS
MARKUP = '"><img src=x onerror=alert(1)>'
SCRIPT = "</pre><script>alert(1)</script>"
HOSTILE = f"{SCRIPT}\x1b]52;c;x\x07\u202e{'w' * 300}\n".encode()
ORDER = {"privacy": "sealed", "proof": "quorum", "replication": "3", "fuel": "2e9"}
FILES = {"program": ("reverse.wasm", guests.REVERSE.read_bytes()), "input": ("in.txt", b"stressed")}
REQUESTER_TABS = [entry for entry in MENU if entry != "earnings"]
AUDITED_PAGES = 5
"""In a small sample, Axe looks at so many pages of the menu and of finished jobs. The browser opens all of them."""
STATES = ["submit", "job-running", "node-gone"]
AUDITED_STATES = STATES if LARGE else [STATES[FRESH % len(STATES)]]
"""Likewise for the pages that only a story reaches."""


@pytest.fixture(scope="module")
def board(network: Network) -> Iterator[Dashboard]:
    with dashboard(network.home) as started:
        yield started


@pytest.fixture(scope="module")
def jobs(client: Quorate) -> dict[str, str]:
    def sealed(module: Any, data: bytes, name: str) -> Any:
        return Job.builder().wasm(module).private_input(data).with_ownership_proof().replication(3).name(name).build()

    drafts = {
        "done": sealed(guests.AGGREGATION, guests.AGGREGATION_INPUT.read_bytes(), "salaries"),
        "hostile": sealed(guests.TALKER, guests.talk(HOSTILE, 1), MARKUP + "w" * 50),
        "failed": guests.spin(10**9).limits(ResourceLimits(fuel=10**6)).name("too long").build(),
    }
    return {name: client.wait_settled(client.submit(draft), PATIENCE_S).job for name, draft in drafts.items()}


@pytest.fixture(scope="module")
def on_shares(client: Quorate) -> str:
    pytest.importorskip("numpy", reason="shares need the extra [shares]")
    from tests.support.shares.sessions import small_job

    return client.run(small_job(name="risk.py")).job


@pytest.fixture(scope="module")
def counter(client: Quorate) -> tuple[str, str]:
    """A contract, and the job of a call."""
    contract = client.deploy(assemble((ROOT / "examples/contracts/counter.mha").read_text()), name="counter")
    return contract, client.run(Job.builder().call(client.contract(contract), "add", 171).build()).job


@pytest.fixture(scope="module")
def service(network: Network, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The path of its page. It has two versions, and its last message has failed."""
    serve_counter(network.home, folder := tmp_path_factory.mktemp("service"))
    (app := folder / "second.wat").write_text(COUNTER.replace("text/plain", "text/plaid"))
    answer(network.home, "serve", str(app), "--name", "book")
    network.client().services.send("book", b"trap", "/<script>" + "w" * 300)
    return "/services/book"


@pytest.fixture(scope="module")
def batch(network: Network, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The id of a batch that has ended, with one failure in three runs."""
    folder = tmp_path_factory.mktemp("batch")
    for name, text in {"show.wat": SHOW, "a.txt": "a", "b.txt": "b", "bad.txt": "!"}.items():
        (folder / name).write_text(text)
    with contextlib.chdir(folder):
        started = quorate(network.home, "submit", "--each", "*.txt", "show.wat").stdout.strip()
    quorate(network.home, "status", started, "--watch", timeout_s=PATIENCE_S)
    return started


def endless(client: Quorate) -> str:
    job = Job.builder().wasm(guests.TALKER).private_input(guests.talk(b"at work\n")).with_ownership_proof()
    limits = ResourceLimits(fuel=2 * 10**12, run_ms=600_000)
    return client.submit(job.proof("trust").limits(limits).budget(10**8).name("endless").build())


def hidden_fields(page: str) -> dict[str, str]:
    return dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', page))


def list_served_tabs(board: Dashboard) -> list[str]:
    """Return the tabs of the menu, after checking that they are exactly the pages that open."""
    tabs = re.findall(r'<li><a href="/(\w+)"', board.http.get("/").text.partition("</nav>")[0])
    answers = {entry: board.http.get(f"/{entry}").status_code for entry in MENU}
    assert answers == {entry: 200 if entry in tabs else 403 for entry in MENU}
    return tabs


def test_a_new_network_shows_no_sample_data(board: Dashboard, client: Quorate) -> None:
    assert list_served_tabs(board) == REQUESTER_TABS
    assert ("You have no jobs yet" in board.read("/jobs")) == (not client.list())
    assert board.http.get("/nothing").status_code == 404


def test_only_the_browser_with_the_code_gets_in(board: Dashboard, jobs: dict[str, str]) -> None:
    assert {"httponly", "samesite=strict"} <= set(board.entered.headers["set-cookie"].lower().split("; "))
    with httpx2.Client(base_url=board.url, trust_env=False, timeout=PATIENCE_S) as stranger:
        for code in (board.code, ""):
            assert stranger.post("/enter", headers={"quorate-code": code}).status_code == 401
        assert {
            stranger.get(path.format(job=jobs["done"], case="7c1e", service="book", batch="0")).status_code
            for path in PAGES
        } == {401}
        stranger.cookies = board.http.cookies  # as a server on another port gets them
        assert {
            stranger.post(path.format(job=jobs["done"], service="book", batch="0")).status_code for path in BUTTONS
        } == {401}
        for path in PAGES:
            shown = stranger.get(path.format(job=jobs["done"], case="7c1e", service="book", batch="0"))
            assert 'data-page="frame"' in shown.text, path
            assert re.match("Opening the page|You are not signed in|This cannot be shown", words(shown.text)), path
        page = f"/jobs/{jobs['done']}"
        assert ['id="output"' in one.get(page).text for one in (board.http, stranger)] == [True, False]
        assert stranger.get(page, headers={"quorate-form": ""}).status_code == 401
        assert {stranger.get(f"{page}/{file}").status_code for file in ("result", "log", "receipt")} == {401}


def test_other_sites_are_refused(board: Dashboard, client: Quorate) -> None:
    assert board.http.get("/", headers={"host": "rebound.example"}).status_code == 403
    for header in ({"sec-fetch-site": "cross-site"}, {"sec-fetch-site": "same-site"}, {"origin": "http://a.example"}):
        assert board.http.post("/node/drain", headers=header).status_code == 403
    assert board.http.get("/node/drain").status_code == 405
    assert client.node_state().service == "serving"


def test_a_taken_port_is_refused(board: Dashboard, network: Network) -> None:
    is_refused(quorate(network.home, "dashboard", "--port", board.url.rpartition(":")[2]), "PortTaken", "in use")


def test_the_numbers_are_those_of_the_api(board: Dashboard, client: Quorate, jobs: dict[str, str]) -> None:
    line, path = client.timeline(jobs["done"]), f"/jobs/{jobs['done'][:12]}"
    amounts = (line.job.paid_micro, line.escrow_micro, line.refunded_micro)
    paid, held, back = (in_credits(micro, unit=False) for micro in amounts)
    assert board.read(path).startswith("The result is ready · salaries")
    assert board.read(path, "cost").endswith(f"providers {paid} Was held in escrow {held} Returned {back}")
    assert client.result(jobs["done"]).decrypt().decode().strip() in board.read(path, "result").replace(" ", "")
    assert "15 of 15 checks passed" in board.read(path, "receipt")
    assert board.read(path, "places").count("agrees") == line.job.agreed
    assert "asked to run it reads it reads it reads it" in board.read(path, "sees")
    assert "Your node sealed sealed sealed" in board.read(path, "sees")
    total = client.counts(per="minute", last=60).total
    assert f"Jobs in the last hour {total.jobs} " in board.read("/")
    assert f"Paid for them {in_credits(total.paid_micro, unit=False)} credits" in board.read("/")
    assert f"You have {in_credits(client.account().balance_micro)}" in board.read("/ledger")
    for one in client.providers().providers:
        base, fuel = in_credits(one.base_micro, unit=False), in_credits(one.per_mega_fuel_micro, unit=False)
        assert f" {base} {fuel} " in board.read("/prices", "offers")
        assert one.operator in board.read("/providers")


def test_a_public_result_is_disputed_with_one_button(board: Dashboard, client: Quorate) -> None:
    job = client.run(guests.spin(10).proof("trust").replication(1).build()).job
    assert "Dispute" in board.read(f"/jobs/{job}")
    assert "A jury is reviewing the result" in board.press(f"/jobs/{job}/dispute")
    jury = client.wait_settled(client.list(1)[0].job, PATIENCE_S)
    assert f"jury of 3 upheld job {job[:12]}" in board.read(f"/jobs/{jury.job}")
    assert "paid to its members" in board.read("/ledger", "movements")
    too_few = board.read(f"/jobs/{jury.job}")
    assert ("Dispute" in too_few, "a jury of 7 needs" in too_few) == (False, True)
    refuted = replace(client.status(job), refuted_by=jury.job)
    assert (job_labels.tone(refuted), job_labels.state(refuted)) == ("bad", "refuted")
    steps = job_labels.steps(replace(client.timeline(job), job=replace(refuted, proof="own")))
    assert [step.name for step in steps if step.state != "skipped"] == ["submit", "execute", "return"]


def test_the_market_on_the_pages(board: Dashboard, client: Quorate, network: Network) -> None:
    channel = client.channels.open("provider-1", 5_000_000).channel
    job = client.wait_settled(client.submit(guests.spin(11).proof("trust").replication(1).build()), PATIENCE_S).job
    assert "to provider-1" in board.read("/ledger", "channels")
    client.channels.close(channel)
    assert "Dispute" not in board.read(f"/jobs/{job}")
    assert "escrow" not in board.read(f"/jobs/{job}", "cost")
    client.add_friend("provider-2", vouch=True)
    assert "Friend provider-2: you vouch for it." in board.read("/", "node")
    answer(network.home, "function", "add", "search")
    until(lambda: "Functions for sale" in board.read("/prices"), PATIENCE_S, 0.5)
    assert "a call" in board.read("/prices", "functions")


def test_a_failed_job_names_its_fix_and_lists_filter(board: Dashboard, jobs: dict[str, str]) -> None:
    for path in ("/", "/jobs", f"/jobs/{jobs['failed']}"):
        assert re.search("Ran out of fuel: increase the limit.*--fuel 1e7", board.read(path))
    assert "Your node reads it reads it reads it" in board.read(f"/jobs/{jobs['failed']}", "sees")
    for query, name in (("state=failed", "failed"), ("text=salar&age=day", "done")):
        assert [one for one, job in jobs.items() if job[:12] in board.read(f"/jobs?{query}", "jobs")] == [name]


def test_what_a_guest_wrote_is_text(board: Dashboard, client: Quorate, jobs: dict[str, str]) -> None:
    path = f"/jobs/{jobs['hostile']}"
    for other in (path, "/jobs", "/ledger", f"/jobs?text={MARKUP}", f"/jobs?age={MARKUP}"):
        page = board.http.get(other)
        assert not re.search("<img src=x|<script>|[\x1b\x07\u202e]", page.text)
        assert "default-src 'none'" in page.headers["content-security-policy"]
    assert MARKUP in board.read(path)
    for card in ("result", "log"):
        assert SCRIPT + r"\x1b]52;c;x\x07\u202e" in board.read(path, card)
        saved = board.http.get(f"{path}/{card}")
        assert saved.content.startswith(HOSTILE)
        assert saved.headers["content-disposition"].startswith("attachment")
        assert saved.headers["content-type"] == "application/octet-stream"
        assert (saved.headers["x-content-type-options"], saved.headers["cache-control"]) == ("nosniff", "no-store")


def test_a_job_on_shares_says_what_two_operators_can_do(board: Dashboard, client: Quorate, on_shares: str) -> None:
    page = board.read(f"/jobs/{on_shares}")
    assert "two operators together can read everything" in page
    assert "only noise only noise Any two operators together reads it could read could read" in page
    assert all(operator in page for operator in client.operators_of(on_shares))
    assert " ".join(map(str, client.result(on_shares).arrays()[0])) in page


def test_a_contract_shows_its_state(board: Dashboard, counter: tuple[str, str]) -> None:
    contract, call = counter
    assert f"counter {contract[:12]}" in board.read("/contracts", "deployed")
    assert "add() of counter" in board.read(f"/jobs/{call}")
    assert "n 0xab00000000000000" in board.read(f"/contracts?contract={contract}", "state")
    assert "cycles 171" in board.read(f"/jobs/{call}", "result")
    assert board.http.get(f"/contracts?contract={'0' * 64}").status_code == 404


def test_a_job_gets_a_comment_and_a_changed_copy(board: Dashboard, client: Quorate, jobs: dict[str, str]) -> None:
    path, files = f"/jobs/{jobs['hostile']}", {"input": ("in", guests.talk(b"changed", 1))}
    board.press(f"{path}/comment", text=SCRIPT)
    assert SCRIPT in board.read(path, "team")
    quoted = hidden_fields(board.http.post(f"{path}/copy/quote", files=files).text)
    (copy,) = {board.http.post(f"{path}/copy/send", data=quoted, files=files).headers["location"] for _ in range(2)}
    assert client.wait(copy.removeprefix("/jobs/"), PATIENCE_S).decrypt().startswith(b"changed")
    assert board.read(path, "team").count("as a copy of") == 1


def test_a_script_that_lacked_a_file_shows_no_result_unless_that_was_accepted() -> None:
    script = b"import os, sys\nprint('rate', 7 if os.path.exists(sys.argv[1]) else 6 * 9)"
    order, files = {"privacy": "sealed", "proof": "trust", "arguments": "rates.csv"}, {"program": ("a.py", script)}
    with runtimes_visible("python-small"), running(1) as network, dashboard(network.home) as board:
        for fields in (order | {"skip-missing": "yes"}, order):
            quoted = hidden_fields(board.http.post("/submit/quote", data=fields, files=files).text)
            path = board.http.post("/submit", data=fields | quoted, files=files).headers["location"]
            network.client().wait_settled(path.removeprefix("/jobs/"), PATIENCE_S)
            shown = ["rate 54" in text for text in (board.read(path), board.http.get(f"{path}/result").text)]
            assert shown == ["skip-missing" in fields] * 2
        assert "looked for rates.csv" in board.read(path)
        fix = re.search(r"quorate (result \w+ --skip-missing)", board.read(path))
        assert quorate(network.home, *fix[1].split()).stdout == "rate 54\n"


def test_the_default_job_is_a_check_that_cannot_cost_more_than_its_quote(board: Dashboard, client: Quorate) -> None:
    chosen = [("program", ("reverse.wasm", guests.REVERSE.read_bytes())), ("input", ("in.txt", b"drawer"))]
    quoted = board.http.post("/submit/quote", files=chosen).text
    assert all(said in words(quoted) for said in ("no wrong result is accepted", "up to all 4 in a dispute"))
    agreed = dict(re.findall(r'name="(agreed|key)" value="(\w+)"', quoted))
    board.http.post("/submit", data=agreed, files=chosen)
    job = client.wait_settled(client.list()[0].job).job
    core = decode(client.receipt(job).job.body, SignedJob).core
    assert core.proof.method == "confirm"
    assert core.budget_micro <= int(agreed["agreed"])
    assert all(said in board.read(f"/jobs/{job}") for said in ("3 of 3 agree", "reward"))


def test_a_job_is_sent_once_and_only_at_its_price(board: Dashboard, client: Quorate) -> None:
    before = len(client.list())
    quoted = hidden_fields(board.http.post("/submit/quote", data=ORDER, files=FILES).text)
    for fields, said in (
        ({}, "the job was sent before its price was shown"),
        (quoted | {"agreed": "1"}, "price has risen"),
    ):
        assert said in board.http.post("/submit", data=ORDER | fields, files=FILES).text
    assert len(client.list()) == before
    (path,) = {board.http.post("/submit", data=ORDER | quoted, files=FILES).headers["location"] for _ in range(2)}
    result = client.wait(path.removeprefix("/jobs/"), PATIENCE_S)
    assert (result.decrypt(), client.status(result.job).privacy) == (b"desserts", "sealed")
    assert client.status(result.job).fuel_max == 2 * 10**9
    assert 0 < result.paid_micro <= int(quoted["agreed"])


@pytest.mark.parametrize(
    ("fields", "files", "said"),
    [
        ({"privacy": "shares"}, {}, "--privacy shares"),
        ({"privacy": "enclave"}, {}, "nothing weaker"),
        ({"proof": "trust"}, {}, "replication: proof trust does not accept the option replication"),
        ({"replication": "9"}, {}, "fix:"),
        ({"fuel": "-1"}, {}, "fuel: '-1'"),
        ({"arguments": "'"}, {}, "arguments:"),
        ({}, {"file": ("../out", b"")}, "is not a valid name for a file"),
        ({}, {"program": ("a.py", b"open('in.csv')")}, "a.py reads in.csv, which is not among the files"),
        ({"skip-missing": "yes"}, {}, "only to scripts"),
        ({}, {"program": ("a.txt", b"words")}, "program: a.txt"),
    ],
)
def test_a_job_that_cannot_be_had_gets_no_price(board: Dashboard, fields: Any, files: Any, said: str) -> None:
    page = board.http.post("/submit/quote", data=ORDER | fields, files=FILES | files).text
    assert said in words(page, "first")
    assert not hidden_fields(page)


def test_nonsense_is_refused_in_words(board: Dashboard) -> None:
    names = ("job", "name", "token", "tenant", "role", "account", "cursor", "state", "contract", "scope", "grant")
    for value in ("", "\0/..", "9" * 500):
        fields = dict.fromkeys(names, value)
        for path in PAGES:
            assert (
                board.http.get(path.format(job="zz", case="zz", service="zz", batch="zz"), params=fields).status_code
                < 500
            ), (
                path,
                value,
            )
        for path in BUTTONS.keys() - {"/node/drain"}:
            assert board.http.post(path.format(job="zz", service="zz", batch="zz"), data=fields).status_code < 500, (
                path,
                value,
            )
    broken = {"content-type": "multipart/form-data; boundary=x"}
    assert (
        "form: the submitted form cannot be parsed" in board.http.post("/verify", content=b"--y", headers=broken).text
    )


def test_a_receipt_is_checked_step_by_step(board: Dashboard, jobs: dict[str, str]) -> None:
    def said(receipt: bytes, network: str = "") -> str:
        return words(board.http.post("/verify", data={"network": network}, files={"receipt": ("r", receipt)}).text)

    receipt = board.http.get(f"/jobs/{jobs['done']}/receipt").content
    assert said(receipt).startswith("Valid ·")
    assert said(receipt, "ab" * 32).startswith("Step 1 failed")
    assert said(receipt[:-9]).startswith("Step 0 failed")
    assert "his file is a proof" in said(b"\xa4\x61v\x01\x64type\x6bstark_proof")


def test_the_report_of_an_enclave_is_checked(board: Dashboard) -> None:
    evidence = SimulatedChip(b"seed", time.time_ns() // 10**6).attest(b"m" * 48, bytes(64))
    files = [("report", ("r", evidence.report)), *(("certificates", ("c", one)) for one in evidence.certificates)]

    def said(**fields: str) -> str:
        return words(board.http.post("/verify/report", data=fields, files=files).text)

    assert said().startswith("Rejected: SimulatedEvidence")
    assert said(allow="sim-enclave", nonce="01").startswith("Rejected: OtherNonce")
    allowed = said(allow="sim-enclave", nonce="00", measurement="6d" * 48, firmware="snp=1")
    assert allowed.startswith("Valid, but SIMULATED")
    assert "6d" * 48 in allowed


def test_a_job_whose_sender_has_died_gets_its_key(board: Dashboard, client: Quorate) -> None:
    draft = Job.builder().wasm(guests.REVERSE).private_input(b"abc").with_ownership_proof()
    job = submitted_without_wraps(client, draft.timeouts(transfer_ms=1000 * PATIENCE_S).build())
    until(lambda: "The job waits for your key" in board.read("/jobs"), PATIENCE_S, 0.5)
    assert "Send the key" in board.read(f"/jobs/{job}")
    assert "no longer waiting for a key" in board.press(f"/jobs/{job}/key")
    until(lambda: client.status(job).state == "completed", PATIENCE_S, 0.1)


async def test_a_true_receipt_confirms_no_other_result(network: Network, jobs: dict[str, str]) -> None:
    async with await aconnect(network.home) as client:
        other = await client.result(jobs["hostile"])
        with pytest.raises(BadCommitment):
            await checked(client, jobs["done"], other.outcome.accepted)


def test_an_array_and_a_job_that_nobody_takes(board: Dashboard, client: Quorate) -> None:
    array = client.run(Job.builder().wasm(guests.REVERSE).array([b"ab", b"cd"]).build()).job
    assert board.http.get(f"/jobs/{array}/result").text == "ba\ndc\n"
    assert "ba dc" in board.read(f"/jobs/{array}", "result")
    unwanted = client.submit(guests.spin(1).regions("nowhere").timeouts(match_ms=1000 * PATIENCE_S).build())
    until(lambda: "region" in board.read(f"/jobs/{unwanted}", "story"), PATIENCE_S, 0.1)
    assert "1 job cancelled" in board.press("/jobs/cancel", job=unwanted)
    assert board.read(f"/jobs/{unwanted}").startswith("The job was cancelled")


def test_a_failed_run_is_counted_wherever_its_array_is_shown(
    board: Dashboard, client: Quorate, network: Network
) -> None:
    inputs = [b"[1]", b"nonsense", b"[2]"]
    job = client.submit(Job.builder().wasm(guests.AGGREGATION).private_array(inputs).with_ownership_proof().build())
    line = "completed (1 of 3 runs failed)"
    assert line in quorate(network.home, "status", job, "--watch").stdout
    assert client.wait_settled(job, PATIENCE_S).runs_failed == client.explain(job).runs_failed == 1
    (network.home / "client" / "runs" / job).unlink()  # A list must be able to count by itself.
    assert line in quorate(network.home, "list", "--limit", "1").stdout
    assert f"state: {line}" in quorate(network.home, "status", job).stdout
    assert "runs: 1 of 3 runs failed" in quorate(network.home, "explain", job).stdout
    (listed,) = answer(network.home, "list", "--limit", "1")["jobs"]
    assert [listed[name] for name in ("state", "doing", "runs_failed", "runs")] == ["completed", "completed", 1, 3]
    assert line in board.read("/jobs", "jobs")
    assert board.read(f"/jobs/{job}").startswith("1 of 3 runs failed")
    for page in ("/", "/jobs"):
        assert "1 of 3 runs failed" in board.read(page, "care")


def test_a_batch_is_one_row_and_has_a_page(board: Dashboard, client: Quorate, network: Network, batch: str) -> None:
    runs = answer(network.home, "list", batch)["runs"]
    paid = in_credits(sum(view.paid_micro for view in client.wait_all([*{run["job"] for run in runs}])), unit=False)
    assert re.search(f"{batch} · --each .* ended 2 of 3 .* 1 {paid}", board.read("/jobs", "batches"))
    page = board.read(path := f"/batches/{batch}")
    assert page.startswith("Ended: 2 of 3 runs done, 1 failed")
    assert f"Paid in total {paid} " in page
    assert "bad.txt job" in board.read(path, "failures")
    for job in (run["job"][:12] for run in runs):
        assert job in page
        assert job not in board.read("/jobs")
        assert job in board.read(f"/jobs?text={job}", "jobs")
    with httpx2.Client(base_url=board.url, cookies=board.http.cookies, trust_env=False) as other_port:
        assert words(other_port.get(path).text).startswith("Opening the page")
        assert ["*.txt" in one.get("/jobs").text for one in (board.http, other_port)] == [True, False]


def test_drain_and_resume(board: Dashboard, client: Quorate) -> None:
    assert "accepts no new jobs" in board.press("/node/drain")
    assert board.read("/").startswith("Your node is drained")
    board.press("/node/resume")
    assert client.node_state().service == "serving"
    assert "a local network cannot be backed up with this command" in board.press("/node/backup")


def test_the_backup_of_a_node() -> None:
    with homes() as folder:
        answer(folder / "a", "network", "create", "--listen", unused_address())
        answer(folder / "p", "node", "join", invitation(folder / "a"), "--role", "provider")
        with dashboard(folder / "p") as board:
            assert list_served_tabs(board) == ["network", "earnings", "verify"]
            assert board.read("/earnings").startswith("No run yet")
            assert "is for a node that submits jobs, and this node does not" in board.read("/jobs")
            assert "run quorate node backup-key" in board.press("/node/backup")
            answer(folder / "p", "node", "backup-key")
            assert "It is encrypted" in board.press("/node/backup")
            (name,) = set(hidden_fields(board.http.get("/").text).values())
            assert "The backup is intact" in board.press("/node/backup/check", name=name)
            next((folder / "p" / "backups").glob(f"{name}*")).write_bytes(b"torn")
            assert "That did not work" in board.press("/node/backup/check", name=name)


def test_a_drained_node_goes_back_to_a_backup_and_forth_again() -> None:
    def run(given: bytes) -> str:
        roomy = ECHO.replace('"memory") 1', '"memory") 8')
        job = own.submit(Job.builder().wasm(roomy).public_input(given).proof("trust").build())
        assert own.wait_all([job])[0].state == "completed"
        return job

    def has_only(*jobs: str) -> bool:
        with contextlib.suppress(NoNetwork):
            return own.node_state().service != "recovering" and {view.job for view in own.list()} == set(jobs)
        return False

    with homes() as folder:
        answer(folder / "a", "network", "create", "--listen", unused_address())
        answer(folder / "p", "node", "join", invitation(folder / "a"), "--role", "provider")
        answer(folder / "a", "node", "backup-key")
        with dashboard(folder / "a") as board, connect(folder / "a") as own:
            old = run(first := os.urandom(200_000))
            own.access.new_token("revoked", ["jobs:read"])
            name, new = own.back_up().name, run(second := os.urandom(200_000))
            # A paid job comes back from its provider's copy. Only an unpaid one tells the two states apart.
            too_wide = Job.builder().wasm(ECHO).public_input(b"").replication(9).timeouts(match_ms=500)
            unpaid = own.submit(too_wide.build())
            assert own.wait_settled(unpaid, PATIENCE_S).error == "CohortTooLarge"
            own.access.revoke_token("revoked")
            assert "drain" in board.press("/node/backup/restore", name=name)
            own.drain()
            until(lambda: not own.node_state().jobs_open, PATIENCE_S)
            answer(
                folder / "p", "node", "backup", str(folder / "a" / "backups" / "0.zip"), "--allow", "plaintext-backup"
            )
            assert "another node" in board.press("/node/backup/restore", name="0")
            assert "is restarting" in board.press("/node/backup/restore", name=name)
            until(lambda: has_only(old, new), PATIENCE_S)
            assert (own.result(old).decrypt(), own.access.tokens()) == (first, [])
            own.drain()
            own.restore(own.backups()[0].name)
            until(lambda: has_only(old, new, unpaid), PATIENCE_S)
            assert own.result(new).decrypt() == second
            own.resume()
            run(b"again")


def test_a_token_is_shown_once_and_revoked(board: Dashboard, client: Quorate) -> None:
    (secret,) = re.findall(r"qt1_\S+", board.press("/access/tokens", name="ci", scope="jobs:read", days="1"))
    assert "This token expires in 23 h" in board.read("/access", "care")
    assert secret not in board.http.get("/access").text
    board.press("/access/tokens/revoke", token=next(one.id for one in client.access.tokens() if one.name == "ci"))
    assert "ci" not in [one.name for one in client.access.tokens()]


def test_a_viewer_sees_only_its_tenant_and_presses_nothing(
    board: Dashboard, client: Quorate, jobs: dict[str, str]
) -> None:
    board.press("/access/tenants", name="research")
    (line,) = re.findall(r"tenant join (\S+)", board.press("/access/invitations", tenant="research", role="viewer"))
    with homes() as folder:
        answer(folder / "v", "tenant", "join", line)
        with dashboard(folder / "v") as theirs:
            assert set(list_served_tabs(board)) - set(list_served_tabs(theirs)) == {"submit", "clauses"}
            assert "needs the right jobs:submit, which you do not have" in theirs.read("/submit")
            for entry in MENU:
                assert "salaries" not in theirs.http.get(f"/{entry}").text
            assert theirs.read("/access").startswith("You are viewer of research")
            unknown = theirs.read(path := f"/jobs/{jobs['done']}")
            assert unknown.startswith("Your node does not have this job")
            with connect(folder / "v") as viewer:
                client.grants.add(jobs["done"], viewer.grants.address())
            assert jobs["done"][:12] in theirs.read("/access", "grants")
            assert theirs.read(path, "result") == board.read(path, "result")
            board.press("/access/grants/end", **hidden_fields(board.http.get("/access").text))
            assert theirs.read(path) == unknown
            assert "Drain" not in theirs.read("/")
            assert theirs.http.post("/node/drain").status_code == 403
            board.press("/access/people/remove", **hidden_fields(board.http.get("/access").text))
            assert theirs.http.get("/jobs").status_code in (401, 403)


def test_a_service_is_paid_stopped_and_rolled_back(board: Dashboard, client: Quorate, service: str) -> None:
    record = client.services.record("book")
    assert (leader := record.seat_of(record.leader))
    assert re.search(
        rf"running http://book.localhost:.* leader: {leader.operator} .* of 0\.1 credits", board.read("/services")
    )
    until(lambda: "500 POST /<script>" in board.read(service, "messages"), PATIENCE_S, 0.5)
    assert "/<script>" not in board.http.get(service).text
    assert re.search("Version 2 .* Messages 4 ", board.read(service, "program"))
    with httpx2.Client(cookies=board.http.cookies, trust_env=False) as other_port:
        assert words(other_port.get(board.url + service).text).startswith("Opening the page")
    for days, said in (("", "days: the form for paying for a service specifies neither"), ("4000", "1 to 3,650")):
        assert said in board.press(f"{service}/pay", days=days)
    board.press(f"{service}/pay", **{"days": "10", "spend-day-credits": "0.2"})
    assert re.search(r"Balance 2\.[12]\d* .* Daily limit 0\.2\b", board.read(service, "money"))
    assert "version 3" in board.press(f"{service}/rollback")
    assert client.services.send("book", b"", method="GET").headers[0].value == "text/plain"
    board.press(f"{service}/stop")
    assert board.read(service).startswith("book is stopped")
    assert "the owner has stopped this service" in board.press(f"{service}/rollback")
    board.press(f"{service}/start")
    assert client.services.record("book").status == "running"
    assert "no service has this name" in board.read("/services/nobody")


# In a browser


in_the_browser = pytest.mark.asyncio(loop_scope="module")
"""The tests share one browser, and so its event loop."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser() -> AsyncIterator[Any]:
    api = pytest.importorskip("playwright.async_api", reason="playwright comes with make guests")
    if not (chromium := shutil.which("chromium")):
        pytest.skip("chromium is not installed")
    async with api.async_playwright() as playwright:
        launched = await playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"])
        yield launched
        await launched.close()


@pytest_asyncio.fixture(loop_scope="module")
async def tab(board: Dashboard, browser: Any) -> AsyncIterator[Any]:
    """A tab with cookies and storage of its own, which has opened the printed address. No page may break the content
    policy or ask another server."""
    faults: list[str] = []
    page = await browser.new_page(reduced_motion="reduce")
    page.set_default_timeout(1000 * PATIENCE_S)
    page.on("console", lambda said: "Failed to load resource" in said.text or faults.append(said.text))
    page.on("pageerror", lambda error: faults.append(str(error)))
    page.on("request", lambda asked: asked.url.startswith(board.url) or faults.append(asked.url))
    page.on("dialog", lambda box: box.accept() if box.type == "confirm" else faults.append(box.message))
    await page.goto(board.new_address(), wait_until="commit")
    await page.wait_for_selector("[data-page=network]")
    await page.wait_for_load_state()
    yield page
    await page.close()
    assert faults == []


async def examine(tab: Any, name: str, *, is_audited: bool = True) -> None:
    """Axe finds nothing, and nothing scrolls sideways, at both widths and in both colours. A small sample has each
    width in one colour, and Axe looks at one of the two. The seed chooses both. Unless `is_audited`, it checks only
    the layout."""
    from axe_playwright_python.base import AXE_SCRIPT

    if is_audited:
        await tab.evaluate(f"() => {{ {AXE_SCRIPT} }}")
    one, other = ("light", "dark") if FRESH % 2 else ("dark", "light")
    views = (1280, one, False), (390, other, False), (1280, other, True), (390, one, True)
    for width, colours, only in views if LARGE or "QUORATE_SHOTS" in os.environ else views[:2]:
        await tab.set_viewport_size({"width": width, "height": 800})
        await tab.emulate_media(color_scheme=colours)
        await tab.evaluate("scrollTo(0, 0)")
        if folder := os.environ.get("QUORATE_SHOTS"):
            await tab.screenshot(path=Path(folder, f"{name}-{width}-{colours}.png"), full_page=True, caret="initial")
        assert await tab.evaluate("document.documentElement.scrollWidth") <= width, name
        edges = await tab.eval_on_selector_all("nav a", "all => all.map(one => one.getBoundingClientRect().right)")
        assert 0 < min(edges) < max(edges) <= width, "each tab is on the screen"
        if width == 1280:
            assert await tab.evaluate("document.querySelector('nav').offsetHeight") < 60, "the menu has one line"
        if not is_audited or (not LARGE and width != Random(f"{FRESH} {name}").choice((1280, 390))):
            continue
        options = {"resultTypes": ["violations"], "preload": False} | ({"runOnly": ["cat.color"]} if only else {})
        options["rules"] = {"color-contrast-enhanced": {"enabled": False}}  # as by default
        found = await tab.evaluate("async (options) => (await axe.run(options)).violations", options)
        assert [(fault["id"], fault["nodes"][0]["html"]) for fault in found] == [], (name, width, colours)


def test_a_proved_job_from_the_prompt_to_its_page(
    network: Network, client: Quorate, board: Dashboard, tmp_path: Path
) -> None:
    score, line = ROOT / "examples/proofs/score.py", "at_least(income=90000, debts=4000, years=9, bar=700) = 1"
    draft = Job.builder().bytecode(score, "at_least", (90000, 4000, 9, 700), public=True).proof("stark").build()
    until(lambda: not client.quote(draft).error, 180, 0.5)  # a new machine tests its prover first
    named = (f"--arg={word}" for word in ("income=90000", "debts=4000", "years=9", "bar=700"))
    job = (str(score), "at_least", *named, "--proof", "stark", "--public")
    quoted = quorate(network.home, "quote", *job).stdout
    assert re.search(r"run +0\.00011 to [\d.]+ of that\nproof +0\.001 to 0\.08 of", quoted)
    ran = quorate(network.home, "run", *job, timeout_s=180)
    assert (ran.returncode, ran.stdout, line in ran.stderr, "checked here" in ran.stderr) == (0, "1\n", True, True)
    receipt, made = tmp_path / "receipt.json", client.wait_settled(client.list()[0].job).job
    quorate(network.home, "receipt", made, "--out", str(receipt))
    assert quorate(network.home, "verify", str(receipt)).stdout.startswith(f"valid: proved: {line}")
    assert line in board.read(f"/jobs/{made}", "proof")
    assert board.http.get(f"/jobs/{made}/proof").content == (tmp_path / "receipt.proof").read_bytes()
    (tmp_path / "receipt.proof").unlink()
    alone = quorate(network.home, "verify", str(receipt))
    assert (alone.returncode, "proof not at hand" in alone.stdout) == (11, True)
    order = {"privacy": "none", "proof": "stark", "arguments": "at_least income=1 debts=2 years=3 bar=4"}
    for privacy, said in (
        ("none", "This costs at most 0.080"),
        ("sealed", "a proved job cannot be private, because the proof reveals the arguments"),
    ):
        files = {"program": ("score.py", score.read_bytes())}
        assert said in words(board.http.post("/submit/quote", data=order | {"privacy": privacy}, files=files).text)


@in_the_browser
async def test_every_page_is_accessible(
    board: Dashboard, jobs: dict[str, str], on_shares: str, counter: tuple[str, str], service: str, batch: str, tab: Any
) -> None:
    board.press("/access/tokens", name="grafana", scope="metrics:read")
    paths = {entry: entry for entry in REQUESTER_TABS if entry != "submit"}
    paths |= {"verify": f"verify?job={jobs['done']}", "contracts": f"contracts?contract={counter[0]}"}
    paths |= {f"job-{name}": f"jobs/{job}" for name, job in {**jobs, "shares": on_shares}.items()}
    paths |= {"service": service.lstrip("/"), "batch": f"batches/{batch}"}
    audited = paths if LARGE else Random(FRESH).sample(sorted(paths), AUDITED_PAGES)
    for name, path in paths.items():
        assert (await tab.goto(f"{board.url}/{path}")).ok
        await tab.wait_for_selector("main:not([data-page=frame])")
        await examine(tab, name, is_audited=name in audited)


@in_the_browser
async def test_the_price_follows_the_dials_and_the_job_goes_on_by_itself(board: Dashboard, tab: Any) -> None:
    await tab.goto(f"{board.url}/submit")
    await tab.set_input_files("[name=input]", {"name": "in.txt", "mimeType": "text/plain", "buffer": b"drawer"})
    await tab.set_input_files("[name=program]", guests.REVERSE)
    await tab.wait_for_selector("#send:enabled")
    of_a_quorum = int(await tab.input_value("[name=agreed]"))
    await tab.set_viewport_size({"width": 1280, "height": 800})
    assert await tab.eval_on_selector(
        "#tiers table", "table => table.offsetWidth < table.closest('#tiers').offsetWidth"
    )
    await examine(tab, "submit", is_audited="submit" in AUDITED_STATES)
    await tab.press("[value=trust]", "Space")
    await tab.wait_for_selector("#send:enabled")
    assert int(await tab.input_value("[name=agreed]")) < of_a_quorum
    assert await tab.evaluate("document.activeElement.value") == "trust"
    await tab.press("#send", "Enter")
    assert await tab.inner_text("#output") == "reward"
    await tab.wait_for_selector("#receipt")
    async with tab.expect_download() as saving:
        await tab.get_by_role("link", name="Save result").press("Enter")
    assert (await (await saving.value).path()).read_bytes() == b"reward"


@in_the_browser
async def test_a_list_changes_under_the_keyboard(board: Dashboard, client: Quorate, tab: Any) -> None:
    job = await asyncio.to_thread(endless, client)
    await tab.goto(f"{board.url}/jobs/{job}")
    await tab.wait_for_selector("#log:has-text('at work')")
    await examine(tab, "job-running", is_audited="job-running" in AUDITED_STATES)
    assert "endless" in board.read("/", "running")
    await tab.goto(f"{board.url}/jobs")
    await tab.fill("#filter [name=text]", "half a wo")
    await tab.press(f"[data-job='{job}']", "Space")
    newer = await asyncio.to_thread(client.submit, guests.public(guests.ANSWER))
    await tab.wait_for_selector(f"#j{newer}:has-text('completed')")
    assert await tab.evaluate("[document.activeElement.dataset.job, document.activeElement.checked]") == [job, True]
    assert await tab.input_value("#filter [name=text]") == "half a wo"
    await tab.get_by_role("button", name="Cancel 1 chosen").press("Enter")
    await tab.wait_for_selector(f"#j{job}:has-text('cancelled')")


@in_the_browser
async def test_a_page_outlasts_its_node(board: Dashboard, network: Network, jobs: dict[str, str], tab: Any) -> None:
    await tab.goto(f"{board.url}/jobs/{jobs['done']}")
    shown = await tab.inner_text("#output")
    network.kill("node")
    try:
        await tab.wait_for_selector("#trouble:has-text('Your node does not respond')")
        assert re.match(r"What you see is \d+ (s|min) old", await tab.inner_text("#age"))
        assert await tab.inner_text("#output") == shown
        await examine(tab, "node-gone", is_audited="node-gone" in AUDITED_STATES)
    finally:
        await asyncio.to_thread(network.respawn, "node")
    await tab.wait_for_selector("body:not(.stale)")
    await asyncio.to_thread(network.await_standing)


@pytest.mark.spoils
def test_a_silent_provider_is_the_first_sentence(board: Dashboard, network: Network) -> None:
    until(lambda: board.read("/").startswith("The network is healthy"), PATIENCE_S, 0.5)
    network.kill("provider-4")
    until(lambda: board.read("/").startswith("1 of 4 providers is not responding"), PATIENCE_S, 0.5)

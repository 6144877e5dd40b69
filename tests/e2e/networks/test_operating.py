"""What an operator gets from real processes: names, events, metrics, traces, and a bundle for a maintainer."""

from __future__ import annotations

import base64
import json
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import httpx2
import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import Network, running, until
from tests.support.networks.secrets_of import secrets_under
from tests.support.networks.sites import COMMAND_S, answer
from tests.support.programs import guests

from quorate import Job, Quorate
from quorate.errors import PolicyRefused

pytestmark = pytest.mark.slow

NAME, PLAINTEXT = "pay of Ann", b"Ann earns a lot"
PROCESSES = ("node", "sequencer", "provider-1")
GRAFANA = Path(__file__).parents[3] / "deploy" / "grafana.json"
posted: list[bytes] = []


class Collector(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        if (self.path, self.headers["Content-Type"]) == ("/v1/traces", "application/json"):
            posted.append(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response_only(200)
        self.end_headers()


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Collector) as server, pytest.MonkeyPatch.context() as patch:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        patch.setenv("QUORATE_TRACES", f"http://127.0.0.1:{server.server_port}")
        try:
            with running(1, forks=False) as started:
                yield started
        finally:
            server.shutdown()


@pytest.fixture(scope="module")
def job(client: Quorate) -> str:
    builder = Job.builder().wasm(guests.REVERSE).private_input(PLAINTEXT).with_ownership_proof().proof("trust")
    return client.wait_settled(client.submit(builder.name(NAME).build()), COMMAND_S).job


def door(network: Network, name: str) -> httpx2.Client:
    transport = httpx2.HTTPTransport(uds=str(network.home / name / "door.sock"))
    return httpx2.Client(transport=transport, base_url="http://localhost", timeout=COMMAND_S)


def test_a_job_is_found_by_its_name_at_the_prompt_and_in_the_stream(
    network: Network, client: Quorate, job: str
) -> None:
    stream, home, module = client.changes(), network.home, str(GRAFANA.parents[1] / "examples/guests/reverse.wasm")
    start = next(stream).cursor
    new = answer(home, "submit", module, "--input", __file__, "--proof", "trust", "--name", "pay of Ben")["job"]
    assert next(one.job.name for one in stream if one.job and one.job.settled and one.job.job == new) == "pay of Ben"
    with door(network, "node") as http, http.stream("GET", "/v1/events", headers={"Last-Event-ID": start}) as again:
        lines = again.iter_lines()
        assert next(line for line in lines if line.startswith("id: ")) == f"id: {start}"
        assert any(new in line for line in lines)
    first = answer(home, "list", "--text", "PAY", "--state", "completed", "--hours", "1", "--limit", "1")
    older = answer(home, "list", "--cursor", first["next"])
    assert [(one["job"], one["name"]) for one in first["jobs"] + older["jobs"]] == [(new, "pay of Ben"), (job, NAME)]
    is_refused(quorate(home, "list", "--state", "done"), "InvalidField", "state", "completed")
    others = [path for name in PROCESSES[1:] for path in (home / name).glob("store.db*")]
    assert not any(NAME.encode() in path.read_bytes() for path in others)


def test_prometheus_reads_every_process_and_finds_all_that_grafana_asks(network: Network, job: str) -> None:
    parser = pytest.importorskip("prometheus_client.parser", reason="needs make guests")
    samples = []
    for name in PROCESSES:
        with door(network, name) as http:
            until(lambda http=http: http.get("/readyz").status_code == 200, COMMAND_S)
            assert http.get("/v1/jobs/" + "0" * 64).is_error
            got = http.get("/metrics")
        assert got.headers["content-type"].startswith("text/plain")
        samples += [one for family in parser.text_string_to_metric_families(got.text) for one in family.samples]
    values = {(one.name, *one.labels.values()): one.value for one in samples}
    assert values["quorate_jobs_total", "completed"] == values["quorate_step_seconds_count", "execute"] >= 1
    assert values["quorate_door_refusals_total", "UnknownJob"] == 1
    assert {label for one in samples for label in one.labels} == {"end", "stage", "step", "le", "error"}
    asked = set(re.findall(r"\b(?:quorate|process)_\w+", GRAFANA.read_text()))
    assert set() < asked <= {one.name for one in samples}


def spans_of(trace: str) -> dict[tuple[str, str], Any]:
    return {
        (part["resource"]["attributes"][0]["value"]["stringValue"].split("+")[0], span["name"]): span
        for body in tuple(posted)
        for part in json.loads(body)["resourceSpans"]
        for span in part["scopeSpans"][0]["spans"]
        if span["traceId"] == trace
    }


def test_all_nodes_of_a_job_write_one_tree_of_spans(client: Quorate, job: str) -> None:
    service = pytest.importorskip(
        "opentelemetry.proto.collector.trace.v1.trace_service_pb2", reason="needs make guests"
    )
    from google.protobuf.json_format import Parse

    line = client.timeline(job)
    wanted = {("quorate-requester", "job"), ("quorate-provider", "running"), ("quorate-sequencer", "escrow")}
    until(lambda: wanted <= spans_of(line.trace).keys(), COMMAND_S)
    spans = {name: span for (_, name), span in spans_of(line.trace).items()}
    names = {span["spanId"]: name for name, span in spans.items()} | {"": None}
    parents = {name: names[span["parentSpanId"]] for name, span in spans.items()}
    assert [parents[name] for name in ("job", "execute", "escrow", "running")] == [None, "job", "job", "member"]
    assert all(int(spans[step.name]["endTimeUnixNano"]) == step.ended_ms * 10**6 for step in line.steps)
    for body in tuple(posted):
        assert Parse(body, service.ExportTraceServiceRequest()).resource_spans
        assert NAME.encode() not in body


def test_a_local_network_has_no_backup(client: Quorate) -> None:
    with pytest.raises(PolicyRefused, match="local network"):
        client.back_up()
    assert client.backups() == ()


@pytest.mark.spoils
def test_a_bundle_has_no_secret_even_if_a_log_has(network: Network, client: Quorate, job: str, tmp_path: Path) -> None:
    home, file, keys = network.home, tmp_path / "report.json", secrets_under(network.home)
    token = client.access.new_token("probe", ["metrics:read"], 1).token
    forms = (bytes.hex, repr, *(lambda key, f=f: f(key).decode() for f in (base64.b64encode, base64.urlsafe_b64encode)))
    hidden = [*(form(key) for key in keys for form in forms), token, client.invite().line, job, repr(PLAINTEXT)]
    (home / "node" / "bucket.key").write_text("buckets\nswordfish\n")
    with (home / "node" / "log.txt").open("a") as log:
        log.writelines(f"KeyError: {text}\n" for text in (*hidden, "swordfish", "https://ann:hunter@host/"))
    network.kill("provider-1")
    answer(home, "doctor", "--bundle", str(file))
    text, processes = file.read_text(), json.loads(file.read_text())["processes"]
    assert sum(line.startswith("KeyError: ") for line in processes["node"]["log"]) == len(hidden) + 2
    for secret in (*hidden, NAME, "swordfish", "hunter", str(home)):
        assert json.dumps(secret[-16:])[1:-1] not in text
    assert any(line.startswith("quorate_jobs_total") for line in processes["node"]["metrics"])
    assert processes["provider-1"]["error"].startswith("NoNetwork")
    assert processes["provider-1"]["settings"]["roles"] == ["provider"]
    is_refused(quorate(home, "doctor", "--bundle", str(file)), "InvalidField", "bundle", "exists")

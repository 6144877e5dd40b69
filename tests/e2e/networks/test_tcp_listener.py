"""REST and GraphQL over TCP, as two tenants and strangers use them."""

from __future__ import annotations

import contextlib
import json
import os
import re
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx2
import pytest
from graphql import build_client_schema, get_introspection_query, get_named_type
from tests.products.clauses.e2e.test_agent import written
from tests.support.commands import quorate
from tests.support.fakes.handlers import ECHO
from tests.support.long_mode import FRESH, LARGE, sample
from tests.support.networks.network import until
from tests.support.networks.sites import answer, homes, invitation, unused_address

from quorate import Job, connect
from quorate.access.caller import KNOWN, OF_AGENT, ROLES
from quorate.api.endpoints import access
from quorate.api.products import ENDPOINTS
from quorate.client.node_address import api_client_for
from quorate.crypto.digests import blob_digest
from quorate.errors import NotSignedIn
from quorate.model.outcome import Outcome
from quorate.model.responses.access_views import Quotas
from quorate.model.responses.monitoring_views import PeriodCount
from quorate.model.serialization.codec import decode
from quorate.model.serialization.json_form import from_json
from quorate.model.units import MIB
from quorate.products.clauses.agent.control import start_agent

FRIEND = "https://app.example.org"
WAIT_S = 240

pytestmark = pytest.mark.slow


class Site:
    """A node with the tenants north and south, each with one settled job, a manager, and tokens for lower roles."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.home = folder, folder / "home"
        options = ("--nodes", "1", "--door", "127.0.0.1:0", "--door-origin", FRIEND)
        self.url = answer(self.home, "localnet", "up", *options)["url"]
        self.http = httpx2.Client(base_url=self.url, timeout=WAIT_S, trust_env=False)
        self.tokens, self.jobs = {"stranger": ""}, {}
        with connect(self.home) as owner:
            for tenant in ("north", "south"):
                owner.access.add_tenant(tenant, Quotas(rate=1_000_000))
                answer(folder / tenant, "tenant", "join", owner.access.invite(tenant, "manager").invitation)
                self.jobs[tenant] = self.run(tenant)
                for role in ("viewer", "submitter"):
                    name, scopes = f"{tenant}-{role}", sorted(scope.value for scope in ROLES[role] - KNOWN)
                    self.tokens[name] = owner.access.new_token(name, scopes, tenant=tenant).token

    def run(self, tenant: str) -> str:
        with connect(self.folder / tenant) as person:
            job = person.submit(Job.builder().wasm(ECHO).public_input(b"hello").proof("trust").build())
            assert person.wait_all([job])[0].state == "completed"
            return job

    def bearer(self, who: str = "north-manager") -> dict[str, str]:
        return {"Authorization": f"Bearer {self.tokens[who]}"} if self.tokens[who] else {}

    def get(self, path: str, **headers: str) -> httpx2.Response:
        return self.http.get(path, headers=self.bearer() | headers)

    def query(self, text: str, who: str = "north-manager", **variables: Any) -> httpx2.Response:
        return self.http.post("/graphql", json={"query": text, "variables": variables}, headers=self.bearer(who))

    def dial(self) -> socket.socket:
        return socket.create_connection((self.http.base_url.host, self.http.base_url.port), WAIT_S)


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with homes() as folder:
        site = Site(folder)
        with contextlib.closing(site.http):
            yield site
        assert "Traceback" not in (log := (site.home / "node" / "log.txt").read_text()), log


@pytest.fixture(autouse=True)
async def sessions(site: Site) -> None:
    """New ones for each test, because they last only 15 minutes."""
    for tenant in site.jobs:
        courier = api_client_for(site.folder / tenant)
        site.tokens[f"{tenant}-manager"] = (await courier._session()).removeprefix("Bearer ")
        await courier.close()


def problem(said: httpx2.Response) -> tuple[int, str, str]:
    body = said.json()
    found = body["errors"][0]["extensions"] if "errors" in body else body
    assert found["fix"]
    return said.status_code, found["title"], found["field"]


def test_a_token_lists_the_jobs_of_its_tenant(site: Site) -> None:
    assert site.get("/v1/jobs?state=running").json()["jobs"] == []
    job = site.get("/v1/jobs?state=completed").json()["jobs"][-1]
    assert (job["job"], job["replicas"], job["paid_micro"].isdigit()) == (site.jobs["north"], 1, True)
    assert isinstance(answer(site.home, "status", job["job"])["paid_micro"], int)
    for query, field in (("stat=running", "query"), ("limit=1&limit=2", "limit"), (f"since_ms={2**63}", "since_ms")):
        assert problem(site.get(f"/v1/jobs?{query}")) == (422, "InvalidField", field)


def test_a_stranger_is_refused_before_its_body_is_read(site: Site) -> None:
    with site.dial() as plain:
        plain.sendall(b"POST /v1/jobs HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n")
        assert re.match(rb"(?s)HTTP/1.1 401 .*www-authenticate: Bearer", plain.recv(MIB))
    assert problem(site.http.post("/v1/sessions", content=bytes(40_000))) == (413, "TooLarge", "body")
    assert problem(site.query("{ __typename }", "stranger")) == (401, "NotSignedIn", "Authorization")


def test_a_token_in_an_address_is_refused_and_not_repeated(site: Site) -> None:
    token = site.tokens["north-viewer"]
    for path in (f"/v1/jobs?access_token={token}", f"/v1/jobs?text=%71{token[1:]}", f"/{token}"):
        assert problem(said := site.get(path)) == (401, "NotSignedIn", "URL")
        assert token[4:20] not in said.text


async def test_a_sign_in_for_another_address_opens_no_session(site: Site) -> None:
    """A server there would get exactly this answer to the node's challenge, and pass it on."""
    courier, port = api_client_for(site.folder / "north"), site.http.base_url.port

    async def signed_for(url: str) -> object:
        challenge = await courier.ask(access.challenge, None)
        return await courier._ask_anonymous(access.sign_in, courier._key._replace(url=url).answer(challenge))

    for url in (f"http://127.0.0.1:{port + 1}", f"https://127.0.0.1:{port}", "https://relay.example", "http://[", ""):
        with pytest.raises(NotSignedIn, match="signed for"):
            await signed_for(url)
    for url in (f"{site.url}/", f"http://LOCALHOST:{port}", FRIEND):
        await signed_for(url)
    await courier.close()


def test_pages_of_other_sites_are_refused(site: Site) -> None:
    for host in ("rebound.example:7070", "localhost.example", "127.0.0.1.example"):
        assert problem(site.get("/v1/jobs", Host=host)) == (403, "NotAllowed", "Host")
    forms = [{"Origin": origin} for origin in ("https://evil.example", "null", "http://127.0.0.1:1", f"{FRIEND}.evil")]
    forms += [{"Sec-Fetch-Site": word, "Sec-Fetch-Dest": "document"} for word in ("cross-site", "same-site")]
    for headers in forms:
        said = site.http.post(f"/v1/jobs/{site.jobs['north']}/cancel", headers=site.bearer() | headers)
        assert problem(said) == (403, "NotAllowed", "Origin")
    assert site.get("/docs", **forms[-1]).status_code == site.get("/v1/jobs", Origin=site.url).status_code == 200
    for said in (site.http.options("/v1/jobs", headers={"Origin": FRIEND}), site.get("/v1/jobs", Origin=FRIEND)):
        assert (said.is_success, said.headers["access-control-allow-origin"]) == (True, FRIEND)


def test_values_travel_as_json_too(site: Site) -> None:
    path = f"/v1/jobs/{site.jobs['north']}/result"
    in_json = from_json(site.get(path, Accept="application/json").content, Outcome)
    assert in_json == decode(site.get(path).content, Outcome)
    ask = {"jobs": [site.jobs["north"]], "wait_ms": "0", "final": True, "results": False}
    headers = site.bearer() | {"Content-Type": "application/json"}
    assert site.http.post("/v1/wait", json=ask, headers=headers).json()["jobs"][0]["settled"]
    rounded = site.http.post("/v1/wait", json=ask | {"wait_ms": 2**53 + 1}, headers=headers)
    assert problem(rounded) == (400, "MalformedBytes", "wait_ms")
    for path in ("/v1/wait", "/graphql"):
        deep = site.http.post(path, content=b"[" * 10_000 + b"]" * 10_000, headers=headers)
        assert problem(deep) == (400, "MalformedBytes", "body")


def test_a_repeated_request_is_done_once(site: Site) -> None:
    def order(name: str, who: str = "north-manager") -> httpx2.Response:
        headers = site.bearer(who) | {"Idempotency-Key": "one"}
        return site.http.post("/v1/tokens", json={"name": name, "scopes": ["jobs:read"]}, headers=headers)

    assert order("not a name!").status_code == 422
    with ThreadPoolExecutor(4) as pool:
        (token,) = {said.json()["token"] for said in pool.map(order, ["repeated"] * 4)}
    assert [one["name"] for one in site.get("/v1/tokens").json()].count("repeated") == 1
    assert problem(order("another")) == (409, "IdempotencyConflict", "Idempotency-Key")
    assert order("repeated", "south-manager").json()["token"] != token


def test_answers_that_nobody_reads_stop_only_their_tenant(site: Site) -> None:
    data = os.urandom(MIB) * 44
    path = f"/v1/blobs/{blob_digest(data).hex()}"
    assert site.http.put(path, content=data, headers=site.bearer()).status_code == 204
    with contextlib.ExitStack() as unread:
        answers = (unread.enter_context(site.http.stream("GET", path, headers=site.bearer())) for _ in range(30))
        assert next(said for said in answers if said.status_code == 429).headers["retry-after"] == "1"
        assert site.http.get("/v1/jobs", headers=site.bearer("south-viewer")).status_code == 200
    until(lambda: site.get(path).content == data, WAIT_S)


def test_the_manual_has_every_verb_and_loads_nothing(site: Site) -> None:
    page = site.http.get("/docs").text
    assert [verb.name for verb in ENDPOINTS if f"{verb.method} {verb.path}<" not in page] == []
    places = {f"#{name}" for name in re.findall(r' id="(.*?)"', page)}
    assert set(re.findall(r'(?:href|src)="(.*?)"', page)) - places == {"/openapi.json"}


def all_fields(kind: Any) -> str:
    fields = getattr(get_named_type(kind), "fields", {})
    return f"{{ {' '.join(f'{name} {all_fields(field.type)}' for name, field in fields.items())} }}" if fields else ""


def test_graphql_shows_the_same_as_rest(site: Site) -> None:
    job, schema = site.jobs["north"], build_client_schema(site.query(get_introspection_query()).json()["data"])
    fields = all_fields(schema.type_map["JobView"])
    text = "query($job: String!, $ask: AwaitInput!) { status(job: $job) FIELDS wait(input: $ask) { jobs { job } } }"
    ask = {"jobs": [job], "wait_ms": "0", "final": True, "results": False}
    said = site.query(text.replace("FIELDS", fields), job=job, ask=ask).json()
    assert said == {"data": {"status": site.get(f"/v1/jobs/{job}").json(), "wait": {"jobs": [{"job": job}]}}}


def test_graphql_keeps_tenants_and_roles_apart(site: Site) -> None:
    for kind, verb in (("query", "status"), ("mutation", "cancel"), ("subscription", "events")):
        text = f"{kind}($job: String!) {{ {verb}(job: $job) {{ state }} }}"
        foreign = site.query(text, job=site.jobs["south"])
        assert (problem(foreign)[1], foreign.content) == ("UnknownJob", site.query(text, job="0" * 64).content)
    text = 'mutation { new_token(input: {name: "graph", scopes: ["jobs:read"]}) { tenant } }'
    assert problem(site.query(text, "north-viewer")) == (200, "NotAllowed", "scope")
    assert site.query(text).json() == {"data": {"new_token": {"tenant": "north"}}}


def test_a_subscription_follows_jobs_until_its_token_ends(site: Site) -> None:
    made = site.http.post("/v1/tokens", json={"name": "short", "scopes": ["jobs:read"]}, headers=site.bearer()).json()
    ask, headers = {"query": "subscription { changes { job settled } }"}, {"Authorization": f"Bearer {made['token']}"}
    with site.http.stream("POST", "/graphql", json=ask, headers=headers) as stream:
        next(lines := stream.iter_lines())
        _, job = site.run("south"), site.run("north")
        views = (json.loads(line[6:])["data"]["changes"] for line in lines if line.startswith("data: "))
        assert next(view for view in views if view["settled"])["job"] == job
        assert site.http.delete(f"/v1/tokens/{made['id']}", headers=site.bearer()).is_success
        assert "event: complete" in list(lines)


def test_graphql_has_limits(site: Site) -> None:
    def many(count: int, part: str) -> str:
        return " ".join(part.replace("N", str(at)).replace("M", str(at + 1)) for at in range(count))

    for limit, text in (
        ("depth", "{ a " * 50 + "}" * 50),
        ("depth", "{ a(b: " + "[" * 900),
        ("depth", "{ ...a0 }" + many(50, "fragment aN on Query { ...aM }")),
        ("depth", "{ ...a } fragment a on Query { ...a }"),
        ("selections", "{ ...a0 }" + many(20, "fragment aN on Query { ...aM ...aM }")),
        ("aliases", f"{{ {many(16, 'aN: __typename')} }}"),
        ("verbs", f"{{ {many(11, 'aN: network { peers }')} }}"),
        ("tokens", f"{{ {many(1_000, 'a')} }}"),
        ("characters", "#" * 20_000),
    ):
        assert problem(site.query(text)) == (413, "TooLarge", limit)
    for text in ("", "{", "{ nothing }", "type A { a: Int }", "query($a: String!) { status(job: $a) { job } }"):
        assert problem(site.query(text)) == (422, "InvalidField", "query")
    fields = " ".join(PeriodCount.__struct_fields__)
    costly = many(10, "aN: counts(last: 1440) { ...all }") + f" }} fragment all on Counts {{ periods {{ {fields} }}"
    assert problem(site.query(f"{{ {costly} }}"))[1:] == ("TooLarge", "cost")


def test_a_running_node_refuses_another_door(site: Site) -> None:
    assert quorate(site.home, "localnet", "up", "--door", "none").returncode == 62
    assert quorate(site.folder / "new", "localnet", "up", "--door", "0.0.0.0:7070").returncode == 28
    assert not (site.folder / "new" / "network.cbor").exists()


@pytest.mark.spoils
def test_generated_requests_meet_nothing_undocumented(site: Site) -> None:
    """A small sample has all verbs of jobs, and the third of the others that the seed chooses."""
    pytest.importorskip("schemathesis", reason="make guests installs schemathesis")
    from tests.support.generated_requests import Prober

    roles = {name: site.tokens[name] for name in ("stranger", "north-viewer", "north-manager", "south-submitter")}
    start_agent(site.home)  # or the node would answer its verbs with 503
    prober = Prober(site.url, roles, list(site.jobs.values()))
    others = [verb.name for verb in ENDPOINTS if not verb.path.startswith("/v1/jobs") and "{job}" not in verb.path]
    left_out = set() if LARGE else set(others) - set(others[FRESH % 3 :: 3])
    prober.probe(sample(2, large=4), left_out)
    assert not prober.faults, "\n".join(prober.faults[:10])
    assert set(prober.statuses) == {verb.name for verb in ENDPOINTS} - left_out
    assert prober.statuses["receipt"] >= {200, 401, 404}
    for name, read in prober.read.items():
        assert [job in read for job in site.jobs.values()] == [name.startswith(tenant) for tenant in site.jobs]


@pytest.mark.spoils
def test_generated_requests_reach_the_endpoints_of_clauses(site: Site, tmp_path: Path) -> None:
    """Tenants lack the scopes of the agent, so the node refuses their requests before the agent sees them."""
    pytest.importorskip("schemathesis", reason="make guests installs schemathesis")
    from tests.support.generated_requests import Prober

    start_agent(site.home)
    answer(site.home, "clause", "publish", written(tmp_path, site))
    with connect(site.home) as owner:
        token = owner.access.new_token("clauses", sorted(scope.value for scope in OF_AGENT)).token
    names = {verb.name for verb in ENDPOINTS if verb.scope in OF_AGENT}
    prober = Prober(site.url, {"operator": token}, [])
    prober.probe(sample(3, large=10), {verb.name for verb in ENDPOINTS} - names)
    assert not prober.faults, "\n".join(prober.faults[:10])
    assert {name for name, statuses in prober.statuses.items() if statuses - {401, 403, 429}} == names
    assert "flood" in prober.read["operator"]


def test_founders_and_newcomers_open_a_door_and_remember_it() -> None:
    with homes() as folder, httpx2.Client(timeout=WAIT_S, trust_env=False) as http:
        first, second, doors = folder / "a", folder / "b", (unused_address(), unused_address())
        answer(first, "network", "create", "--listen", unused_address(), "--door", doors[0])
        answer(second, "node", "join", invitation(first), "--door", doors[1], "--no-start")
        assert answer(second, "node", "start")["url"] == f"http://{doors[1]}"
        assert [http.get(f"http://{door}/v1/node").status_code for door in doors] == [401, 401]
        answer(second, "node", "stop")
        assert "url" not in answer(second, "node", "start", "--door", "none")
        with pytest.raises(httpx2.ConnectError):
            http.get(f"http://{doors[1]}/healthz")

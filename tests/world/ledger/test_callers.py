"""The table of endpoints x APIs x callers. Each cell is one question to a real node; `endpoint_rows.py` has the
rows."""

from __future__ import annotations

import inspect
import json
import re
from functools import cache
from importlib.util import find_spec
from itertools import product
from types import NoneType
from typing import Any, NamedTuple

import msgspec
import pytest
from tests.support.repository import ROOT
from tests.world.network.authority import WITH_AUTHORITY
from tests.world.network.endpoint_rows import ROWS, Row, Scene
from tests.world.network.tenants import person
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.world import World, play

from quorate.access.caller import GIVEN
from quorate.api.description import api_description
from quorate.api.endpoints import Endpoint
from quorate.api.graphql.schema import root_of, schema_text
from quorate.api.http_forms import Parameters
from quorate.api.products import ENDPOINTS
from quorate.client.transport.api_client import request_of
from quorate.client.transport.connection import HttpAnswer
from quorate.model.serialization.json_form import to_plain

READS = "jobs:read results:read"
SUBMITS = f"{READS} jobs:submit jobs:cancel grants:write"
ALL = f"{SUBMITS} tenant:manage node:operate metrics:read clauses:read clauses:write"
ROLES = {"viewer": READS, "submitter": SUBMITS, "manager": f"{SUBMITS} tenant:manage", "operator": ALL}
CALLERS = {"outsider": ALL, "no header": "", **ROLES, **{scope.value: scope.value for scope in GIVEN}}
"""The scopes of each. The outsider is an operator of another tenant. The last ones are tokens with one scope."""
DOORS = ["tcp", "socket", "graphql"]
BY_NAME = {verb.name: verb for verb in ENDPOINTS}
schema, described = cache(schema_text), cache(api_description)


class Cell(NamedTuple):
    """`absent` is the outsider's answer to the same question about things that do not exist."""

    answer: HttpAnswer
    absent: HttpAnswer | None


Table = tuple[dict[tuple[str, str, str], Cell], Scene]


def expected(row: Row, door: str, caller: str) -> str:
    if caller == "no header":
        return row.owner if door == "socket" or (door, row.scope) == ("tcp", "public") else "NotSignedIn"
    if row.scope not in ("public", "signed-in", *CALLERS[caller].split()):
        return "NotAllowed"
    return row.foreign if caller == "outsider" else (row.by_token if ":" in caller else "") or row.own


def outcome(answer: HttpAnswer) -> str:
    if answer.status >= 400 or b'"errors":[' in answer.body:
        return found[1].decode() if (found := re.search(rb'"title":"(\w+)"', answer.body)) else "no"
    return "no" if answer.body == b'{"data":{"has_blob":false}}' else "ok"


def serves(door: str, name: str) -> bool:
    return door != "graphql" or (name in BY_NAME and root_of(described()["verbs"][name]) is not None)


def request(door: str, verb: Endpoint[Any, Any], question: Any) -> tuple[str, str, bytes]:
    if door != "graphql":
        path, body = request_of(verb, question)
        return verb.method, path, body or b""
    arguments, gives = re.findall(rf"\n  {verb.name}(?:\((.*)\))?: \[?(\w+)", schema())[0]
    kinds = dict(re.findall(r"(\w+): ([\w!\[\]]+)", arguments))
    given = msgspec.structs.asdict(question) if isinstance(question, Parameters) else {}
    given |= {"input": to_plain(question, verb.takes)} if "input" in kinds else {}
    heads = [" ".join(form.format(*pair) for pair in kinds.items()) for form in ("${0}: {1}", "{0}: ${0}")]
    outer, inner = (head and f"({head})" for head in heads)
    fields = {"Boolean": "", "String": "", "JobList": "{ jobs { job } }", "JobView": "{ job }"}
    root = str(root_of(described()["verbs"][verb.name])).lower()
    query = f"{root}{outer} {{ {verb.name}{inner} {fields.get(gives, '{ __typename }')} }}"
    return "POST", "/graphql", json.dumps({"query": query, "variables": given}).encode()


def about_nothing(data: bytes, scene: Scene) -> bytes:
    for real in map(bytes.fromhex, scene.ids):
        other = real[:-1] + bytes([real[-1] ^ 1])
        data = data.replace(real, other).replace(real.hex().encode(), other.hex().encode())
    return data.replace(b"research", b"reserved")


async def question_of(name: str, scene: Scene) -> Any:
    ask, takes = ROWS[name].ask, BY_NAME[name].takes
    made = ask(scene) if ask else scene.asked[name]
    made = await made if inspect.isawaitable(made) else made
    return None if takes is NoneType else takes(**made) if isinstance(made, dict) else made


async def headers(world: World, scene: Scene) -> dict[str, str]:
    people = {role: await person(world, role, "research", role) for role in ROLES}
    people["outsider"] = await person(world, "outsider", "clinic", "operator", rate=1_000_000)
    found = {"no header": ""} | {name: one.door._authorization for name, one in people.items()}
    for scope in GIVEN:
        found[scope] = f"Bearer {(await scene.owner.new_token(scene.name(), [scope], tenant='research')).token}"
    return found


@pytest.fixture(scope="module")
def table() -> Table:
    cells, scene = {}, Scene()

    async def story(world: World) -> None:
        await scene.set_up(world)
        known = await headers(world, scene)
        for name, way in product(ROWS, DOORS if find_spec("graphql") else DOORS[:2]):
            door, asked = InnerDoor(world.nodes[0], tcp=way != "socket"), None
            door.listens_s = 0.5
            for caller in CALLERS if serves(way, name) else ():
                method, path, body = asked or request(way, BY_NAME[name], await question_of(name, scene))
                answer, absent = await door._answer(method, path, body, 60, known[caller]), None
                if caller == "outsider" and ROWS[name].foreign.startswith(("Unknown", "no")):
                    other = about_nothing(path.encode(), scene).decode(), about_nothing(body, scene)
                    assert other != (path, body), name
                    absent = await door._answer(method, *other, 60, known[caller])
                cells[name, way, caller] = Cell(answer, absent)
                asked = None if outcome(answer) == "ok" else (method, path, body)  # a refusal uses nothing up

    play(story, providers=4, hosts=True, proofs=True, roles=WITH_AUTHORITY)
    return cells, scene


def test_every_verb_has_a_row() -> None:
    assert {verb.name: verb.scope for verb in ENDPOINTS} == {name: row.scope for name, row in ROWS.items()}


@pytest.mark.parametrize("door", DOORS)
@pytest.mark.slow
def test_every_caller_gets_what_its_row_says(table: Table, door: str) -> None:
    if door == "graphql":
        pytest.importorskip("graphql", reason="needs the extra graphql")
    wrong = []
    for name, caller in product((name for name in ROWS if serves(door, name)), CALLERS):
        answer, wanted = table[0][name, door, caller].answer, expected(ROWS[name], door, caller)
        status = 200 if door == "graphql" else BY_NAME[name].status
        if outcome(answer) != wanted or (wanted == "ok" and answer.status != status):
            wrong.append(f"{name} by {caller}: not {wanted}, but {answer.status} {answer.body[:200]!r}")
    assert not wrong, "\n".join(wrong)


@pytest.mark.slow
def test_what_another_tenant_has_answers_with_the_bytes_of_what_nobody_has(table: Table) -> None:
    compared = {place: cell for place, cell in table[0].items() if cell.absent}
    assert {"status", "wait", "wrap", "events", "get_blob", "contract"} < {name for name, _, _ in compared}
    assert [place for place, cell in compared.items() if cell.answer != cell.absent] == []


@pytest.mark.slow
def test_no_answer_to_another_tenant_names_anything_of_anns(table: Table) -> None:
    cells, scene = table
    hers = [word.encode() for word in (*scene.ids, scene.ann.account, "research")]

    def telling(who: str) -> set[str]:
        said = ((name, cell.answer.body) for (name, _, caller), cell in cells.items() if caller == who)
        return {name for name, body in said if any(word in body for word in hers)}

    assert telling("manager") > {"listing", "held_data", "tenants", "tokens", "access_log"}
    assert telling("outsider") == set()


def test_no_door_reaches_a_desk_past_the_call() -> None:
    api = ROOT / "src/quorate/api"
    builders = {api / "handlers.py", api / "node_process.py", *api.glob("endpoints/*.py")}
    files = {*api.rglob("*.py"), *api.parent.glob("products/*/api/gateway/*.py")} - builders
    lookup = r"handlers(?:\[ACCESS\]|\[.*?\]\.?\w*|\.get\b)|\._function\b"
    reached = {found for path in files for found in re.findall(lookup, path.read_text())}
    assert reached == {"handlers[ACCESS]", "handlers[EVERY_NODE].genesis"}

"""The table of endpoints is light, no other file knows its paths, and the API document says what it says."""

from __future__ import annotations

import json
import re
import subprocess
import sys

import pytest
from tests.support.repository import SOURCE

from quorate.api import endpoints
from quorate.api.endpoints import JobName, NamedBlob, monitoring
from quorate.api.endpoints.monitoring import Newest
from quorate.api.endpoints.registry import DECLARED
from quorate.api.openapi import document
from quorate.api.products import ENDPOINTS
from quorate.client.transport.api_client import request_of
from quorate.model.submission import Submission
from quorate.products.models.client.openai_api.app import ROUTES as OPENAI_ROUTES

pytestmark = pytest.mark.slow


DECLARING = sorted(
    ".".join(("quorate", *path.relative_to(SOURCE).with_suffix("").parts))
    for path in SOURCE.rglob("*.py")
    if re.search(r"^@(\w+\.endpoint|guards)\(", path.read_text(), re.MULTILINE)
)
"""The modules that declare an endpoint or a guard."""
TABLE = "from quorate.api.products import ENDPOINTS; print(*(one.name for one in ENDPOINTS))"


def printed_by(script: str) -> list[str]:
    return subprocess.check_output([sys.executable, "-c", script], text=True).split()


def loaded_by(*modules: str) -> set[str]:
    resolve = "[one.takes for one in quorate.api.endpoints.registry.DECLARED]"
    return set(printed_by(f"import sys, {', '.join(modules)}; {resolve}; print(*sys.modules)"))


def test_the_table_loads_nothing_of_a_node() -> None:
    loaded = loaded_by(*DECLARING)
    parts = {name.split(".")[1] for name in loaded if name.startswith("quorate.")}
    assert parts == {"errors", "model", "crypto", "access", "api", "products"}
    assert not loaded & {"starlette", "uvicorn"}


def test_the_package_loads_only_the_endpoints_of_a_job() -> None:
    loaded = loaded_by("quorate.api.endpoints")
    assert "quorate.products" not in loaded
    assert {name.split(".")[-1] for name in loaded & set(DECLARING)} == {"blobs", "jobs", "money", "overview"}


@pytest.mark.parametrize("entry", ["handlers", "routes", "description"])
def test_what_serves_or_describes_the_api_loads_every_endpoint_and_guard(entry: str) -> None:
    assert {"quorate.api.endpoints.authorization", "quorate.products.contracts.api.endpoints"} <= set(DECLARING)
    assert set(DECLARING) <= loaded_by(f"quorate.api.{entry}")


def test_every_declared_endpoint_is_listed_once() -> None:
    assert sorted(one.name for one in ENDPOINTS) == sorted({one.name for one in DECLARED})


def test_order_and_guards_do_not_depend_on_what_was_imported_first() -> None:
    early = f"from quorate.api.endpoints import result; result.guard; import {', '.join(reversed(DECLARING))}"
    assert printed_by(f"{early}; {TABLE}; assert result.guard") == [one.name for one in ENDPOINTS]


def test_client_and_commands_name_no_path() -> None:
    files = [*SOURCE.glob("**/client/**/*.py"), *SOURCE.glob("**/cli/**/*.py")]
    # `quorate api` serves OpenAI's routes, which begin like a node's.
    served = {route.split()[1] for route in OPENAI_ROUTES}
    assert served.isdisjoint(endpoint.path for endpoint in ENDPOINTS)
    for path in files:
        allowed = served if path.parent.name == "openai_api" else set()
        assert set(re.findall(r"/v1/[\w/]*", path.read_text())) <= allowed, path


def test_no_two_verbs_share_a_place() -> None:
    assert len({(verb.method, verb.path) for verb in ENDPOINTS}) == len(ENDPOINTS)


def test_parameters_become_path_query_and_body() -> None:
    assert request_of(monitoring.listing, Newest(7)) == ("/v1/jobs?limit=7&since_ms=0", None)
    assert request_of(endpoints.cancel, JobName("abcd")) == ("/v1/jobs/abcd/cancel", b"")
    assert request_of(endpoints.put_blob, NamedBlob("ab", b"data")) == ("/v1/blobs/ab", b"data")
    assert request_of(endpoints.status, JobName("a?b c")) == ("/v1/jobs/a%3Fb%20c", None)


def test_the_document_defines_every_type_and_parameter_that_it_names() -> None:
    named = set(re.findall(r"#/components/schemas/(\w+)", json.dumps(document())))
    assert {"Quote", "Explanation", "NetworkView", "Signed"} <= named <= set(document()["components"]["schemas"])
    for path, operations in document()["paths"].items():
        for operation in operations.values():
            in_path = [item["name"] for item in operation["parameters"] if item["in"] == "path"]
            assert in_path == re.findall(r"{(\w+)}", path)


def test_the_document_has_the_fields_and_bounds_of_questions() -> None:
    jobs = document()["paths"]["/v1/jobs"]
    assert set(jobs["post"]["requestBody"]["content"]) == {"application/json", "application/cbor"}
    schema = document()["components"]["schemas"]["Submission"]
    assert schema["required"] == list(Submission.__struct_fields__)
    assert schema["properties"]["orders"]["maxItems"] == 4096
    assert {"202", "401", "429"} <= set(jobs["post"]["responses"])
    limit, *_ = jobs["get"]["parameters"]
    assert (limit["in"], limit["schema"]["default"], limit["schema"]["maximum"]) == ("query", 100, 1000)

"""The table of endpoints is light, no other file knows its paths, and the API document says what it says."""

from __future__ import annotations

import json
import re
import subprocess
import sys

from tests.support.repository import SOURCE

from quorate.api import endpoints
from quorate.api.endpoints import JobName, NamedBlob, monitoring
from quorate.api.endpoints.monitoring import Newest
from quorate.api.openapi import document
from quorate.api.products import ENDPOINTS
from quorate.client.api_client import request_of
from quorate.model.submission import Submission


def test_the_table_loads_nothing_of_a_node() -> None:
    script = "import sys, quorate.api.endpoints as v; [verb.takes for verb in v.ENDPOINTS]; print(*sys.modules)"
    loaded = set(subprocess.check_output([sys.executable, "-c", script], text=True).split())
    parts = {name.split(".")[1] for name in loaded if name.startswith("quorate.")}
    assert parts == {"errors", "model", "crypto", "access", "doors"}
    assert not loaded & {"starlette", "uvicorn"}


def test_client_and_commands_name_no_path() -> None:
    files = [*(SOURCE / "client").rglob("*.py"), *(SOURCE / "cli").rglob("*.py")]
    assert [path.name for path in files if "/v1/" in path.read_text()] == []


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

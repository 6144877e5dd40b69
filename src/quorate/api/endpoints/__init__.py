"""The core endpoints: every operation that a user can request from a node, each declared once.

An endpoint is a function of a handler, the caller and a request. Its annotations give the request and response types,
and its decorator the handler's role, the method, the path and the scope. Routes, OpenAPI and the client use these.

`Endpoint.call` authorizes the caller, the endpoint validates the request, and the handler does the work. The client
imports this package, so it must load no optional product, and import the node only for annotations. Each topic has a
file, which `api/products.py` must import. For a fast start, only the endpoints that every job needs are exported here.
"""
# ruff: noqa: F401
# mypy: implicit-reexport

from quorate.api.endpoints.blobs import BlobName, NamedBlob, get_blob, has_blob, missing_blobs, put_blob
from quorate.api.endpoints.jobs import (
    JobName,
    LogPlace,
    SpotFinding,
    cancel,
    draws,
    evidence,
    explain,
    job_secrets,
    live,
    own_machine,
    quote,
    receipt,
    require_job_id,
    result,
    spot_checked,
    status,
    submit,
    wait,
    wrap,
)
from quorate.api.endpoints.money import AccountName, account, move, open_account
from quorate.api.endpoints.overview import confirm_clock, genesis, ledger_state, network, node_state, problems
from quorate.api.endpoints.registry import EVERY_NODE, OWNER, Caller, Endpoint, Scope, digest_named

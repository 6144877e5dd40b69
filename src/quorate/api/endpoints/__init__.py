"""The endpoints of the kernel: everything that a user can ask a node to do, each once.

An endpoint is a function of a handler, the caller and a request. Its annotations say what it takes and gives. The line
above it names the role of its handler, its place in HTTP and its scope. Routes, the API document and the client's
requests are made from that.

`Endpoint.call` checks the caller, and the endpoint its request. Then the handler does the work. The client imports
this package, so it loads no product, and imports the node for annotations only.

Each subject has a file, which `api/products.py` must import. Only what every job needs is also exported here, so that
a command starts fast.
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

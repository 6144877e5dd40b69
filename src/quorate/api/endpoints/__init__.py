"""The endpoints of the kernel: everything that a user can ask a node to do, each once.

An endpoint is a function of a handler, the caller and a request. Its annotations say what it takes and gives. The line
above it names the role of its handler, its place in HTTP and its scope. Routes, the API document and the client's
requests are made from that.

`Endpoint.call` checks the caller, and the endpoint its request. Then the handler does the work. The client imports
this package, so it loads no product, and imports the node for annotations only.

Each subject has a file, which must be imported here. So is `authorization`: no endpoint is ever loaded without its
guards. `api/products.py` adds the endpoints of products.
"""
# ruff: noqa: F401
# mypy: implicit-reexport

from quorate.api.endpoints import access, authorization, disputes, evm, friends, grants, keys, policies, reservations
from quorate.api.endpoints.admission import (
    invitation_named,
    invitations,
    invite,
    members,
    remove_member,
    revoke_invitation,
)
from quorate.api.endpoints.blobs import BlobName, NamedBlob, get_blob, has_blob, missing_blobs, put_blob
from quorate.api.endpoints.channels import ChannelName, channels, close_channel, open_channel, require_channel_id
from quorate.api.endpoints.data_sets import (
    DataLabel,
    DataPiece,
    NamedChunk,
    check_chunk,
    get_block,
    held_data,
    hold_data,
    put_chunk,
    release_data,
)
from quorate.api.endpoints.drain import drain, leave, resume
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
from quorate.api.endpoints.market import MarketQuery, market
from quorate.api.endpoints.money import AccountName, account, move, open_account
from quorate.api.endpoints.monitoring import (
    EventPlace,
    JobEventPlace,
    LastPeriods,
    Newest,
    changes,
    counts,
    events,
    listing,
    providers,
    timeline,
)
from quorate.api.endpoints.operations import (
    BackupName,
    back_up,
    backups,
    check_backup,
    health,
    metrics,
    readiness,
    restore,
)
from quorate.api.endpoints.overview import confirm_clock, genesis, ledger_state, network, node_state, problems
from quorate.api.endpoints.prices import own_price, set_price
from quorate.api.endpoints.registry import EVERY_NODE, OWNER, Caller, Endpoint, Scope, digest_named
from quorate.api.endpoints.upgrades import releases, upgrade_network


def __getattr__(name: str):  # type: ignore
    from importlib import import_module as load

    if name == "ENDPOINTS":
        return load("quorate.api.products").ENDPOINTS
    if name in ("contract", "deploy"):
        return getattr(load("quorate.products.contracts.api.endpoints"), name)
    if product := {"notes": "anonymity", "tickets": "anonymity", "logs": "clauses", "services": "services"}.get(name):
        return load(f"quorate.products.{product}.api.{name.replace('services', 'endpoints')}")
    raise AttributeError(name)

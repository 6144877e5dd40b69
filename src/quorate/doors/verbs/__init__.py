"""THE VERBS: everything that a user can ask a node to do, each once.

A verb is a function of the desk, the caller and a question. Its annotations say what it takes and gives. The line above
it says its place in HTTP, its scope, and the role whose desk it needs.
Routes, the API document and the client's requests are made from that.

`Verb.call` checks the caller, and the verb its question. Then the desk does the work. The client imports this
package, so it imports the node for annotations only. Each subject has a file, which must be imported here.
"""

from quorate.doors.verbs import access, grants, owning
from quorate.doors.verbs.admission import (
    invitation_named,
    invitations,
    invite,
    members,
    remove_member,
    revoke_invitation,
)
from quorate.doors.verbs.blobs import BlobName, NamedBlob, get_blob, has_blob, missing_blobs, put_blob
from quorate.doors.verbs.contracts import contract, deploy
from quorate.doors.verbs.data_sets import (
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
from quorate.doors.verbs.jobs import (
    JobName,
    LogPlace,
    cancel,
    draws,
    evidence,
    explain,
    job_secrets,
    live,
    quote,
    receipt,
    require_job_id,
    result,
    status,
    submit,
    wait,
    wrap,
)
from quorate.doors.verbs.leaving import drain, leave, resume
from quorate.doors.verbs.money import AccountName, account, move, open_account
from quorate.doors.verbs.operating import BackupName, back_up, backups, check_backup, health, metrics, readiness
from quorate.doors.verbs.overview import genesis, ledger_state, network, node_state, problems
from quorate.doors.verbs.table import EVERY_NODE, OWNER, VERBS, Caller, Scope, Verb, digest_named
from quorate.doors.verbs.watching import (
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

__all__ = [
    "EVERY_NODE",
    "OWNER",
    "VERBS",
    "AccountName",
    "BackupName",
    "BlobName",
    "Caller",
    "DataLabel",
    "DataPiece",
    "EventPlace",
    "JobEventPlace",
    "JobName",
    "LastPeriods",
    "LogPlace",
    "NamedBlob",
    "NamedChunk",
    "Newest",
    "Scope",
    "Verb",
    "access",
    "account",
    "back_up",
    "backups",
    "cancel",
    "changes",
    "check_backup",
    "check_chunk",
    "contract",
    "counts",
    "deploy",
    "digest_named",
    "drain",
    "draws",
    "events",
    "evidence",
    "explain",
    "genesis",
    "get_blob",
    "get_block",
    "grants",
    "has_blob",
    "health",
    "held_data",
    "hold_data",
    "invitation_named",
    "invitations",
    "invite",
    "job_secrets",
    "leave",
    "ledger_state",
    "listing",
    "live",
    "members",
    "metrics",
    "missing_blobs",
    "move",
    "network",
    "node_state",
    "open_account",
    "owning",
    "problems",
    "providers",
    "put_blob",
    "put_chunk",
    "quote",
    "readiness",
    "receipt",
    "release_data",
    "remove_member",
    "require_job_id",
    "result",
    "resume",
    "revoke_invitation",
    "status",
    "submit",
    "timeline",
    "wait",
    "wrap",
]

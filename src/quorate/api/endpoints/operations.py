"""The verbs for those who run a node: probes, metrics, backups and the packages of runtimes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.registry import EVERY_NODE, Caller, Scope, digest_named, verb
from quorate.errors import NotServing
from quorate.model.monitoring_views import BackupView, Health

if TYPE_CHECKING:
    from quorate.node.deployment.backup_store import BackupShelf
    from quorate.node.node import Shell

BACKUPS = "backups"
"""The role of the verbs for backups. The process `node` of a machine has their desk."""


class BackupName(Parameters, frozen=True):
    name: Annotated[str, Meta(description="The name of a backup.")]


class PackageHash(Parameters, frozen=True):
    sha256: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The SHA-256 of the package's file.")]


@verb("GET", "/healthz", Scope.PUBLIC, role=EVERY_NODE)
async def health(desk: Shell, caller: Caller, ask: None) -> Health:
    """Answers while the process works. A node whose loop or disk fails ends itself."""
    return Health("alive")


@verb("GET", "/readyz", Scope.PUBLIC, role=EVERY_NODE)
async def readiness(desk: Shell, caller: Caller, ask: None) -> Health:
    """Answers with 503 while the node takes no work."""
    from quorate.node.health import hindrance

    if why := hindrance(desk):
        raise NotServing(why, field="node", fix="quorate node status says more")
    return Health("ready")


@verb("GET", "/metrics", Scope.METRICS_READ, role=EVERY_NODE, weight=5)
async def metrics(desk: Shell, caller: Caller, ask: None) -> str:
    """The metrics of this process, for Prometheus. They name no job, person or tenant."""
    from quorate.node.health import metrics_of

    return metrics_of(desk)


@verb("GET", "/v1/packages/{sha256}", Scope.OWNER, role=EVERY_NODE, weight=10)
async def runtime_package(desk: Shell, caller: Caller, ask: PackageHash) -> bytes:
    """Fetches a package of a runtime from the node's peers, for a machine whose index lacks it."""
    from quorate.node.packages import runtime_package_from_peers

    return await runtime_package_from_peers(desk, digest_named(ask.sha256, "sha256"))


@verb("POST", "/v1/backups", Scope.NODE_OPERATE, status=201, role=BACKUPS, weight=10)
async def back_up(desk: BackupShelf, caller: Caller, ask: None) -> BackupView:
    """Writes a backup on the machine of the node. It has the node's keys, so no door hands it out."""
    return await desk.write()


@verb("GET", "/v1/backups", Scope.NODE_OPERATE, role=BACKUPS)
async def backups(desk: BackupShelf, caller: Caller, ask: None) -> list[BackupView]:
    """The backups that `back_up` has written, newest first."""
    return desk.listed()


@verb("POST", "/v1/backups/{name}/check", Scope.NODE_OPERATE, role=BACKUPS, weight=10)
async def check_backup(desk: BackupShelf, caller: Caller, ask: BackupName) -> BackupView:
    """Unpacks and checks a backup as a restore would, and changes nothing."""
    return await desk.check(ask.name)


@verb("POST", "/v1/backups/{name}/restore", Scope.OWNER, status=202, role=BACKUPS, weight=10)
async def restore(desk: BackupShelf, caller: Caller, ask: BackupName) -> BackupView:
    """Sets a drained node back to one of its backups, and restarts it. Its tokens and grants end, and its tenants are
    paused. The answer is a new backup of the state before."""
    return await desk.restore(ask.name)

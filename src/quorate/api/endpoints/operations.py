"""The endpoints for those who run a node: probes, metrics, backups and the packages of runtimes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import EVERY_NODE, ApiRole, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters
from quorate.errors import NotServing
from quorate.model.monitoring_views import BackupView, Health

if TYPE_CHECKING:
    from quorate.node.deployment.backup_store import BackupStore
    from quorate.node.node import Node

BACKUPS: ApiRole[BackupStore] = ApiRole("backups")


class BackupName(Parameters, frozen=True):
    name: Annotated[str, Meta(description="The name of a backup.")]


class PackageHash(Parameters, frozen=True):
    sha256: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The SHA-256 of the package's file.")]


@EVERY_NODE.endpoint("GET", "/healthz", Scope.PUBLIC)
async def health(handler: Node, caller: Caller, request: None) -> Health:
    """Answers while the process works. A node whose loop or disk fails ends itself."""
    return Health("alive")


@EVERY_NODE.endpoint("GET", "/readyz", Scope.PUBLIC)
async def readiness(handler: Node, caller: Caller, request: None) -> Health:
    """Answers with 503 while the node takes no work."""
    from quorate.node.health import hindrance

    if why := hindrance(handler):
        raise NotServing(why, field="node", fix="quorate node status says more")
    return Health("ready")


@EVERY_NODE.endpoint("GET", "/metrics", Scope.METRICS_READ, weight=5)
async def metrics(handler: Node, caller: Caller, request: None) -> str:
    """The metrics of this process, for Prometheus. They name no job, person or tenant."""
    from quorate.node.health import metrics_of

    return metrics_of(handler)


@EVERY_NODE.endpoint("GET", "/v1/packages/{sha256}", Scope.OWNER, weight=10)
async def runtime_package(handler: Node, caller: Caller, request: PackageHash) -> bytes:
    """Fetches a package of a runtime from the node's peers, for a machine whose index lacks it."""
    from quorate.node.package_transfer import runtime_package_from_peers

    return await runtime_package_from_peers(handler, digest_named(request.sha256, "sha256"))


@BACKUPS.endpoint("POST", "/v1/backups", Scope.NODE_OPERATE, status=201, weight=10)
async def back_up(handler: BackupStore, caller: Caller, request: None) -> BackupView:
    """Writes a backup on the machine of the node. It has the node's keys, so no door hands it out."""
    return await handler.write()


@BACKUPS.endpoint("GET", "/v1/backups", Scope.NODE_OPERATE)
async def backups(handler: BackupStore, caller: Caller, request: None) -> list[BackupView]:
    """The backups that `back_up` has written, newest first."""
    return handler.listed()


@BACKUPS.endpoint("POST", "/v1/backups/{name}/check", Scope.NODE_OPERATE, weight=10)
async def check_backup(handler: BackupStore, caller: Caller, request: BackupName) -> BackupView:
    """Unpacks and checks a backup as a restore would, and changes nothing."""
    return await handler.check(request.name)


@BACKUPS.endpoint("POST", "/v1/backups/{name}/restore", Scope.OWNER, status=202, weight=10)
async def restore(handler: BackupStore, caller: Caller, request: BackupName) -> BackupView:
    """Sets a drained node back to one of its backups, and restarts it. Its tokens and grants end, and its tenants are
    paused. The answer is a new backup of the state before."""
    return await handler.restore(request.name)

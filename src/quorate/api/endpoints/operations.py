"""Endpoints for node operators: health probes, metrics, backups and runtime packages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import EVERY_NODE, ApiRole, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters
from quorate.errors import NotServing
from quorate.model.responses.monitoring_views import BackupView, Health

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
    """Liveness probe: succeeds while the process works. A node whose event loop or disk fails exits."""
    return Health("alive")


@EVERY_NODE.endpoint("GET", "/readyz", Scope.PUBLIC)
async def readiness(handler: Node, caller: Caller, request: None) -> Health:
    """Readiness probe: responds with 503 while the node has a problem, or is drained."""
    from quorate.node.handlers.health import summarize_problems

    if problems := summarize_problems(handler):
        raise NotServing(problems, field="node", fix="run quorate node status for details")
    return Health("ready")


@EVERY_NODE.endpoint("GET", "/metrics", Scope.METRICS_READ, weight=5)
async def metrics(handler: Node, caller: Caller, request: None) -> str:
    """Returns the metrics of this process, for Prometheus. They identify no job, person or tenant, and only those
    services whose owner has exported them.
    """
    from quorate.node.handlers.health import metrics_of

    return metrics_of(handler) + "".join([await collect(caller.sees) for collect in handler.telemetry.collectors])


@EVERY_NODE.endpoint("GET", "/v1/packages/{sha256}", Scope.OWNER, weight=10)
async def runtime_package(handler: Node, caller: Caller, request: PackageHash) -> bytes:
    """Fetches a runtime's package from the node's peers, for a machine whose package index does not have it."""
    from quorate.node.package_transfer import runtime_package_from_peers

    return await runtime_package_from_peers(handler, digest_named(request.sha256, "sha256"))


@BACKUPS.endpoint("POST", "/v1/backups", Scope.NODE_OPERATE, status=201, weight=10)
async def back_up(handler: BackupStore, caller: Caller, request: None) -> BackupView:
    """Writes a backup on the node's machine. It contains the node's keys, so the API never serves it."""
    return await handler.write()


@BACKUPS.endpoint("GET", "/v1/backups", Scope.NODE_OPERATE)
async def backups(handler: BackupStore, caller: Caller, request: None) -> list[BackupView]:
    """Lists the backups that `back_up` has written, newest first."""
    return handler.listed()


@BACKUPS.endpoint("POST", "/v1/backups/{name}/check", Scope.NODE_OPERATE, weight=10)
async def check_backup(handler: BackupStore, caller: Caller, request: BackupName) -> BackupView:
    """Unpacks and checks a backup as a restore would, and changes nothing."""
    return await handler.check(request.name)


@BACKUPS.endpoint("POST", "/v1/backups/{name}/restore", Scope.OWNER, status=202, weight=10)
async def restore(handler: BackupStore, caller: Caller, request: BackupName) -> BackupView:
    """Restores a drained node from one of its backups, and restarts it. Its tokens and grants end, and its tenants are
    paused. The response describes a new backup of the previous state.
    """
    return await handler.restore(request.name)

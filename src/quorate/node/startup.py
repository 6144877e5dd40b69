"""Starts a node on a real machine: first its certificate, then the node, then the authority's admission endpoint if it
has one."""

from __future__ import annotations

import asyncio
import os
import resource
import time
from functools import partial
from pathlib import Path

from quorate.errors import NotAMember
from quorate.execute.limits.cpu_share import LOOK_S, CpuAccount
from quorate.home.config import REPLACED, NodeConfig
from quorate.home.paths import is_local
from quorate.model.nodes.device_profiles import DeviceProfile, profile_named
from quorate.node.admission.certificate_renewal import Renewal
from quorate.node.admission.client import call_authority
from quorate.node.admission.listener import AdmissionListener
from quorate.node.admission.shared_port import SharedPort
from quorate.node.admission.trusted_authorities import TrustedAuthorities
from quorate.node.handlers.problem_reports import publish_problems
from quorate.node.node import Node
from quorate.node.roles.authority.admission_handler import answer
from quorate.node.roles.authority.desk_naming import keep_named
from quorate.node.roles.authority.role import AuthorityRole
from quorate.node.wiring import certificates_of, trust_files_of

REST_S_MAX = 0.5
"""A long debt is paid in parts, so that the node still answers its peers."""


async def start(config: NodeConfig, node: Node) -> None:
    """The admission endpoint renews without the mesh and the ledger, so a network comes back after all certificates
    have expired."""
    if (sequencer := Path(config.home, "sequencer")).is_dir() and not is_local(config.home):
        _require_not_replaced(sequencer)
        node.spawn(_stop_when_replaced(sequencer))
    address = config.desk_listen or config.desk
    authority = node.role(AuthorityRole)

    async def call(desk: str, fingerprint: bytes | None, question: bytes) -> bytes:
        if authority and desk == config.desk:
            return await answer(authority, question)
        return await call_authority(address if desk == config.desk else desk, fingerprint, question)

    renewal = Renewal(node, certificates_of(config), TrustedAuthorities(node, trust_files_of(config), call))
    listener = None
    if authority:
        shared = SharedPort(config.listen) if config.one_port else None
        listener = AdmissionListener(address, Path(config.home), partial(answer, authority), shared=shared)
    if os.environ.get("QUORATE_TRACES"):
        _export_spans(node)
    await renewal.before_start()
    if node.ports.copies is not None:
        node.spawn(node.ports.copies.keep_up())
    await node.start()
    node.spawn(renewal.keep_up())
    node.spawn_contained(node.node_id, publish_problems(node))
    if profile := profile_named(config.device_profile):
        node.spawn(keep_to(profile))
    if listener is not None:
        node.spawn(listener.serve())
    if authority and not is_local(config.home):
        node.spawn_contained(node.node_id, keep_named(authority))


def _require_not_replaced(sequencer: Path) -> None:
    if (sequencer / REPLACED).exists():
        fix = "run quorate node stop; to take part again, join under another QUORATE_HOME"
        raise NotAMember("another machine has replaced this server", field="node", fix=fix)


async def _stop_when_replaced(sequencer: Path) -> None:
    """End a process of a replaced server, because it would cut off its successor, which has the same keys."""
    while True:
        await asyncio.sleep(1)
        _require_not_replaced(sequencer)


def _export_spans(node: Node) -> None:
    from quorate.node.telemetry.otlp import Collector

    collector = Collector(os.environ)
    node.telemetry.one_in = collector.one_in
    source = {"service.name": f"quorate-{node.role_names}", "service.instance.id": node.node_id.hex()}
    node.spawn(collector.keep_up(node.telemetry, source, node.fault_log))


async def keep_to(profile: DeviceProfile) -> None:
    """Holds the process of a node to its device profile. Its guests have caps of their own
    (`execute/limits/cpu_share.py`). Runs as long as the node. Only the soft limit is lowered, because each worker sets
    its own."""
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    if soft == resource.RLIM_INFINITY or soft > profile.memory_bytes:
        resource.setrlimit(resource.RLIMIT_DATA, (profile.memory_bytes, hard))
    account = CpuAccount(profile.cpu_per_mille, time.process_time())
    while True:
        await asyncio.sleep(LOOK_S)
        _block(min(account.rest_s(time.process_time()), REST_S_MAX))


def _block(seconds: float) -> None:
    """The whole loop stands still, as it would while a slow processor works."""
    time.sleep(seconds)

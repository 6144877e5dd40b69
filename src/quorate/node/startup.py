"""Starts a real node: first its certificate, then the node, then its admission endpoint (`config.desk`) if it is an
*authority*, a machine that admits new members and renews their certificates."""

from __future__ import annotations

import asyncio
import os
import resource
import time
from functools import partial
from pathlib import Path

from quorate.errors import NotAMember
from quorate.execute.limits.cpu_share import POLL_S, CpuAccount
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
from quorate.node.roles.authority.endpoint_publisher import keep_endpoint_published
from quorate.node.roles.authority.role import AuthorityRole
from quorate.node.wiring import certificates_of, trust_files_of

REST_S_MAX = 0.5
"""The longest pause for CPU throttling. Longer ones are split, so that the node still responds to its peers."""


async def start(config: NodeConfig, node: Node) -> None:
    """Start `node` and its background tasks. Certificate renewal needs neither the mesh nor the ledger, so a network
    can recover after all certificates have expired."""
    if (sequencer := Path(config.home, "sequencer")).is_dir() and not is_local(config.home):
        _require_not_replaced(sequencer)
        node.spawn(_stop_when_replaced(sequencer))
    address = config.desk_listen or config.desk
    authority = node.role(AuthorityRole)

    async def call(endpoint: str, fingerprint: bytes | None, question: bytes) -> bytes:
        if authority and endpoint == config.desk:
            return await answer(authority, question)
        return await call_authority(address if endpoint == config.desk else endpoint, fingerprint, question)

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
        node.spawn(enforce_profile(profile))
    if listener is not None:
        node.spawn(listener.serve())
    if authority and not is_local(config.home):
        node.spawn_contained(node.node_id, keep_endpoint_published(authority))


def _require_not_replaced(sequencer: Path) -> None:
    if (sequencer / REPLACED).exists():
        fix = "run quorate node stop; to take part again, join under another QUORATE_HOME"
        raise NotAMember("another machine has replaced this server", field="node", fix=fix)


async def _stop_when_replaced(sequencer: Path) -> None:
    """Stop this process once another machine replaces the server. Both have the same keys, so they would conflict."""
    while True:
        await asyncio.sleep(1)
        _require_not_replaced(sequencer)


def _export_spans(node: Node) -> None:
    from quorate.node.telemetry.otlp import Collector

    collector = Collector(os.environ)
    node.telemetry.one_in = collector.one_in
    source = {"service.name": f"quorate-{node.role_names}", "service.instance.id": node.node_id.hex()}
    node.spawn(collector.keep_up(node.telemetry, source, node.fault_log))


async def enforce_profile(profile: DeviceProfile) -> None:
    """Limit the node's process to its device profile for as long as it runs. Guests have their own caps
    (`execute/limits/cpu_share.py`). Only the soft memory limit is lowered, because each worker sets its own."""
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    if soft == resource.RLIM_INFINITY or soft > profile.memory_bytes:
        resource.setrlimit(resource.RLIMIT_DATA, (profile.memory_bytes, hard))
    account = CpuAccount(profile.cpu_per_mille, time.process_time())
    while True:
        await asyncio.sleep(POLL_S)
        _block(min(account.rest_s(time.process_time()), REST_S_MAX))


def _block(seconds: float) -> None:
    """Block the whole event loop, as a slow processor would."""
    time.sleep(seconds)

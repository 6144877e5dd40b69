"""Starts a node on a real machine: first its certificate, then the node, then the authority's admission endpoint if it
has one."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from quorate.crypto.tls_certificates import fingerprint_of
from quorate.model.device_profiles import profile_named
from quorate.node.admission.certificate_renewal import Renewal
from quorate.node.admission.client import call_authority
from quorate.node.admission.listener import AdmissionListener
from quorate.node.config import NodeConfig
from quorate.node.node import Node
from quorate.node.process_limits import keep_to
from quorate.node.roles.authority.admission_handler import answer
from quorate.node.roles.authority.role import AuthorityRole
from quorate.node.wiring import certificates_of


async def start(config: NodeConfig, node: Node) -> None:
    """The admission endpoint renews without the mesh and the ledger, so a network comes back after all certificates
    have expired."""
    certificates, desk = certificates_of(config), config.desk_listen or config.desk
    authority = node.role(AuthorityRole)
    ask = (
        partial(answer, authority)
        if authority
        else partial(call_authority, desk, fingerprint_of(certificates.authority_pem))
    )
    listener = AdmissionListener(desk, Path(config.home), ask) if authority else None
    renewal = Renewal(node, certificates, ask)
    if os.environ.get("QUORATE_TRACES"):
        _export_spans(node)
    await renewal.before_start()
    if node.ports.copies is not None:
        node.spawn(node.ports.copies.keep_up())
    await node.start()
    node.spawn(renewal.keep_up())
    if profile := profile_named(config.device_profile):
        node.spawn(keep_to(profile))
    if listener is not None:
        node.spawn(listener.serve())


def _export_spans(node: Node) -> None:
    from quorate.node.telemetry.otlp import Collector

    collector = Collector(os.environ)
    node.telemetry.one_in = collector.one_in
    source = {"service.name": f"quorate-{node.role_names}", "service.instance.id": node.node_id.hex()}
    node.spawn(collector.keep_up(node.telemetry, source, node.fault_log))

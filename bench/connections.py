"""The connections of each node, as a network grows from 5 to 500 members, without hubs and with one hub for 50 members.

These are plain Zenoh sessions over TLS with the settings of nodes, in one process. Each member also sends one frame to
the next, to show that the links are enough. Without hubs the line is measured up to 50 members, whose 1,225 connections
share this process. Two peers that dial each other may keep two links; they count as one connection.
The plot goes to `connections.svg` beside this file.
"""

from __future__ import annotations

import dataclasses
import json
import math
import multiprocessing
import os
import resource
import socket
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

import zenoh
from _machine import facts

from quorate.adapters.transport.hubs import ranked_hubs
from quorate.adapters.transport.key_names import Channel, KeyNames
from quorate.adapters.transport.mesh_settings import Credentials, MeshSettings
from quorate.adapters.transport.session_options import hub_options, peer_options, spoke_options
from quorate.crypto.tls_certificates import Authority, Lifetime, TlsKey
from quorate.model.units import DAY_MS, Millis, NodeId

SIZES = (5, 10, 20, 50, 100, 200, 500)
DIRECT_MAX, MEMBERS_A_HUB = 50, 50
NETWORK = bytes(32)
PATIENCE_S = 90
Sessions = dict[NodeId, list[zenoh.Session]]
_LEFT_OPEN: list[Sessions] = []


def certified(folder: Path, count: int) -> list[MeshSettings]:
    today = Lifetime(Millis(time.time_ns() // 1_000_000), Millis(DAY_MS))
    authority, members = Authority.create("bench", today, os.urandom), []
    (folder / "authority.pem").write_bytes(authority.certificate_pem)
    for number in range(count):
        node, key = NodeId(number.to_bytes(32, "big")), TlsKey.generate(os.urandom)
        paths = Credentials(folder / "authority.pem", folder / f"{number}.pem", folder / f"{number}.key")
        paths.certificate_path.write_bytes(authority.issue(node, key.public_pem, today, os.urandom))
        paths.key_path.write_bytes(key.to_pem())
        members.append(MeshSettings(NETWORK, node, "", paths))
    return members


def opened(options: dict[str, str]) -> zenoh.Session:
    config = zenoh.Config()
    for path, value in options.items():
        config.insert_json5(path, value)
    return zenoh.open(config)


def listening(
    members: list[MeshSettings], options: Callable[[MeshSettings], dict[str, str]]
) -> tuple[Sessions, dict[NodeId, str]]:
    """Each is told only of the first two, as by a founder. Each joins when the one before has its links: all sessions
    share the threads of one process, so a thousand handshakes at once would time out."""
    sessions: Sessions = {}
    addresses: dict[NodeId, str] = {}
    everybody = frozenset(member.node for member in members)
    for member in members:
        with socket.create_server(("127.0.0.2", 0)) as free:
            listen = f"127.0.0.2:{free.getsockname()[1]}"
        settings = dataclasses.replace(member, listen=listen, connect=tuple(addresses.values())[:2], members=everybody)
        sessions[member.node], addresses[member.node] = [opened(options(settings))], listen
        deadline = time.monotonic() + PATIENCE_S
        while len(sessions[member.node][0].info.transports()) < len(sessions) - 1:
            if time.monotonic() > deadline:
                raise SystemExit(f"member {len(sessions)} did not meet all others")
            time.sleep(0.02)
    return sessions, addresses


def counted(sessions: Sessions) -> list[int]:
    """The links of each member, when all frames have arrived and the links no longer change."""
    keys, nodes = KeyNames.of(NETWORK), list(sessions)
    waiting: dict[int, Any] = {
        at: sessions[node][0].declare_subscriber(keys.inbox(node, 0, Channel.LETTERS)) for at, node in enumerate(nodes)
    }
    deadline, before, links = time.monotonic() + PATIENCE_S, [0], [1]
    while waiting or links != before:
        if time.monotonic() > deadline:
            raise SystemExit(f"{len(waiting)} of {len(nodes)} members got no frame")
        for at in waiting:
            sessions[nodes[at - 1]][-1].put(keys.inbox(nodes[at], 0, Channel.LETTERS, nodes[at - 1]), b"frame")
        time.sleep(1)
        waiting = {at: inbox for at, inbox in waiting.items() if inbox.try_recv() is None}
        before, links = links, [sum(len(one.info.transports()) for one in own) for own in sessions.values()]
    _LEFT_OPEN.append(sessions)
    return links


def apart(measure: Callable[[list[MeshSettings]], Any], members: list[MeshSettings]) -> Any:
    """Measures in a child, whose end closes all sessions at once. Closed in turn, they would dial each other again."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
        return child.submit(measure, members).result()


def without_hubs(members: list[MeshSettings]) -> int:
    return max(counted(listening(members, peer_options)[0]))


def with_hubs(members: list[MeshSettings]) -> tuple[int, int]:
    """The most links of a hub, and of another node."""
    count = max(2, len(members) // MEMBERS_A_HUB)
    sessions, hubs = listening(members[:count], hub_options)
    for member in members[count:]:
        sessions[member.node] = [opened(spoke_options(member, hub)) for hub in ranked_hubs(member.node, hubs)[:2]]
    links = counted(sessions)
    return max(links[:count]), max(links[count:])


def plot(direct: dict[int, int], hub: dict[int, int], spoke: dict[int, int]) -> str:
    def x(members: int) -> int:
        return round(60 + 190 * math.log10(members / 5))

    def y(links: int) -> int:
        return round(280 - 85 * math.log10(links))

    parts = ['<rect width="660" height="330" fill="white"/>']
    parts.append('<text x="20" y="24" font-weight="bold">Connections of one node (both axes logarithmic)</text>')
    for links in (1, 2, 10, 100, 500):
        parts.append(f'<path d="M60 {y(links)}H440" stroke="#ddd"/>')
        parts.append(f'<text x="50" y="{y(links) + 4}" text-anchor="end">{links}</text>')
    parts += [f'<text x="{x(size)}" y="298" text-anchor="middle">{size}</text>' for size in SIZES]
    parts.append('<text x="250" y="320" text-anchor="middle">members</text>')
    computed = {size: size - 1 for size in SIZES if size >= DIRECT_MAX}
    for line, colour, radius, label in (
        (direct, "#c2410c", 6, ""),
        (computed, "#c2410c", 0, "no hubs (dashed: computed)"),
        (hub, "#555", 3, f"busiest hub (1 for {MEMBERS_A_HUB} members)"),
        (spoke, "#1d4ed8", 3, "with hubs: every other node"),
    ):
        points = " ".join(f"{x(size)},{y(links)}" for size, links in line.items())
        dashes = "" if radius else ' stroke-dasharray="5"'
        parts.append(f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"{dashes}/>')
        parts += [f'<circle cx="{x(n)}" cy="{y(line[n])}" r="{radius}" fill="{colour}"/>' for n in line if radius]
        if label:
            parts.append(f'<text x="450" y="{y(line[max(line)]) + 4}" fill="{colour}">{label}</text>')
    head = '<svg xmlns="http://www.w3.org/2000/svg" width="660" height="330" font-family="sans-serif" font-size="12">'
    return "\n".join([head, *parts, "</svg>\n"])


def main() -> None:
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    direct, hub, spoke = {}, {}, {}
    with tempfile.TemporaryDirectory() as folder:
        machine, members = facts(Path(folder)), certified(Path(folder), SIZES[-1])
        for size in SIZES:
            if size <= DIRECT_MAX:
                direct[size] = apart(without_hubs, members[:size])
            hub[size], spoke[size] = apart(with_hubs, members[:size])
    Path(__file__).with_suffix(".svg").write_text(plot(direct, hub, spoke))
    lines = {"direct": direct, "hub": hub, "spoke": spoke}
    figures = {f"{name}_links_of_{size}": links for name, line in lines.items() for size, links in line.items()}
    print(json.dumps({"figures": figures, "machine": machine, "peers": {}}))


if __name__ == "__main__":
    main()

"""What unfinished uploads and silent connections cost a node, at its TCP listener.

Twelve uploads of 62 MiB stop one byte before their end. Then 10,000 connections send half a head, while an honest
caller asks between them. Memory is the proportional set size of the whole process `node`.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import resource
import socket
import statistics
import time

from _machine import facts
from _network import Network, network, processor_s

import quorate
from quorate.model.units import MIB
from quorate.node.config import TcpDoor, api_url
from quorate.node.deployment.configs import Switches

UPLOADS, UPLOAD_MIB, GOAL_MIB = 12, 62, 100
CONNECTIONS, BETWEEN_QUESTIONS = 10_000, 250
HOST = "127.0.0.1"


def memory_mib(net: Network) -> float:
    return round(net.memory_kib()["node"] / 1024, 1)


def uploads(net: Network, port: int, token: str) -> dict[str, float]:
    piece, partial, most = os.urandom(MIB), net.home / "node" / "blobs" / "partial", 0.0
    headers = f"Host: {HOST}\r\nAuthorization: Bearer {token}\r\nContent-Length: {UPLOAD_MIB * MIB + 1}\r\n\r\n"
    with contextlib.ExitStack() as held:
        senders = [held.enter_context(socket.create_connection((HOST, port))) for _ in range(UPLOADS)]
        for number, sender in enumerate(senders):
            sender.sendall(f"PUT /v1/blobs/{number:064x} HTTP/1.1\r\n{headers}".encode())
        for _ in range(UPLOAD_MIB):
            for sender in senders:
                sender.sendall(piece)
            most = max(most, memory_mib(net))
        time.sleep(3)
        most, stored = max(most, memory_mib(net)), sum(path.stat().st_size for path in partial.iterdir()) // MIB
    if stored < UPLOADS * (UPLOAD_MIB - 2):
        raise SystemExit(f"only {stored} MiB have reached the disk")
    return {
        "uploads_mib": most,
        "uploads_goal_max_mib": GOAL_MIB,
        "uploads_to_goal": round(most / GOAL_MIB, 2),
        "on_disk_mib": stored,
    }


def answer_ms(port: int, token: str) -> float:
    began = time.perf_counter()
    with contextlib.closing(http.client.HTTPConnection(HOST, port)) as caller:
        caller.request("GET", "/v1/jobs", headers={"Authorization": f"Bearer {token}"})
        if (status := caller.getresponse().status) != 200:
            raise SystemExit(f"the honest caller got {status}")
    return 1000 * (time.perf_counter() - began)


def flood(net: Network, port: int, token: str) -> dict[str, float]:
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    count, pid, took = min(CONNECTIONS, hard - 100), net.pids["node"], []
    before_s = processor_s(pid)
    with contextlib.ExitStack() as held:
        for number in range(1, count + 1):
            held.enter_context(socket.create_connection((HOST, port))).sendall(b"GET /v1/jobs HTTP/1.1\r\nHo")
            if number % BETWEEN_QUESTIONS == 0:
                took.append(answer_ms(port, token))
        return {
            "flood_connections": count,
            "flood_open_files": len(os.listdir(f"/proc/{pid}/fd")),
            "flood_mib": memory_mib(net),
            "flood_cpu_s": round(processor_s(pid) - before_s, 2),
            "flood_answer_ms": round(statistics.median(took), 1),
            "flood_slowest_answer_ms": round(max(took), 1),
        }


def main() -> None:
    with network(1, Switches(door=TcpDoor(f"{HOST}:0"))) as net, quorate.connect(net.home) as owner:
        token = owner.access.new_token("bench", ["jobs:read", "jobs:submit"]).token
        port = int(api_url(net.home / "node").rpartition(":")[2])
        figures = {"idle_mib": memory_mib(net), **uploads(net, port, token), **flood(net, port, token)}
        print(json.dumps({"figures": figures, "machine": facts(net.home), "peers": {}}))


if __name__ == "__main__":
    main()

"""A service on real members: messages a second, the pause when its leader is killed, and reads from copies.

32 clients each keep a connection to the node's gateway, and send the next request when they have an answer. The handler
is a small WASI program that raises a number in its state. One network runs all services, one after the other. The
goal of the reads is for four cores. On fewer, their processor times say what limits them.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import statistics
import time
from typing import Any, NamedTuple

import uvloop
from _machine import facts
from _network import Network, network

from quorate.client.api_client import ApiClient
from quorate.client.client import Client, aconnect
from quorate.node.deployment import control
from quorate.products.services.api.gateway_endpoints import open_gateway
from quorate.products.services.client.hosting_options import HostingWish
from quorate.products.services.client.release_builder import packed

CLIENTS, MEMBERS = 32, 4
WARM_S, ROUND_S, ROUNDS, AFTER_KILL_S = 1.0, 3.0, 3, 5.0
COUNTER = r"""(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_pwrite" (func $pwrite (param i32 i32 i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "\58\00\00\00\08\00\00\00" "\40\00\00\00\20\00\00\00" "\60\00\00\00\01\00\00\00")
  (data (i32.const 48) "count") (data (i32.const 64) "Content-Type: data/u64\n\n")
  (func (export "_start")
    (drop (call $read (i32.const 0) (i32.const 16) (i32.const 1) (i32.const 32)))
    (i32.store (i32.const 36) (i32.const 99))
    (drop (call $open (i32.const 3) (i32.const 0) (i32.const 48) (i32.const 5) (i32.load (i32.const 32))
      (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 36)))
    (drop (call $read (i32.load (i32.const 36)) (i32.const 0) (i32.const 1) (i32.const 40)))
    (if (i32.load (i32.const 32)) (then
      (i64.store (i32.const 88) (i64.add (i64.load (i32.const 88)) (i64.const 1)))
      (drop (call $pwrite (i32.load (i32.const 36)) (i32.const 0) (i32.const 1) (i64.const 0) (i32.const 40)))))
    (drop (call $write (i32.const 1) (i32.const 8) (i32.const 1) (i32.const 40)))))"""
"""A request with a body raises the number. Each gets the number as eight bytes."""


class Answered(NamedTuple):
    sent_s: float
    answered_s: float
    number: int


class Load:
    """Clients of one service. `answers` has all that they have got."""

    def __init__(self, port: int, name: str, method: str = "POST") -> None:
        body = "+" * (method == "POST")
        self._request = f"{method} / HTTP/1.1\r\nHost: {name}.localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}"
        self._port = port
        self.name, self.answers = name, list[Answered]()

    async def run(self, seconds: float, clients: int = CLIENTS) -> list[Answered]:
        known, until_s = len(self.answers), time.perf_counter() + seconds
        await asyncio.gather(*(self._client(until_s) for _ in range(clients)))
        return self.answers[known:]

    async def _client(self, until_s: float) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", self._port)
        while (sent_s := time.perf_counter()) < until_s:
            writer.write(self._request.encode())
            head = await reader.readuntil(b"\r\n\r\n")
            body = await reader.readexactly(int(re.findall(rb"content-length: (\d+)", head)[0]))
            if not head.startswith(b"HTTP/1.1 200"):
                raise SystemExit(f"{self.name} has answered {head[9:12].decode()}: {body.decode().strip()}")
            self.answers.append(Answered(sent_s, time.perf_counter(), int.from_bytes(body, "little")))
        writer.close()

    def require_each_once(self) -> None:
        if sorted(one.number for one in self.answers) != list(range(1, len(self.answers) + 1)):
            raise SystemExit(f"{self.name} has lost a message, or counted one twice")


def per_s(answers: list[Answered]) -> float:
    return len(answers) / (answers[-1].answered_s - min(one.sent_s for one in answers))


class Trial:
    def __init__(self, net: Network, client: Client, port: int) -> None:
        self._net, self._services, self._port = net, client.services, port
        self._names = {node: name for name, node in control.node_ids(net.home).items()}
        (source := net.home.parent / "counter.wat").write_text(COUNTER)
        self._app = packed(source)

    async def served(self, name: str, method: str, **wish: Any) -> Load:
        await self._services.serve(self._app, name, HostingWish(days=1, **wish))
        await (load := Load(self._port, name, method)).run(WARM_S)
        return load

    async def seats(self, name: str) -> list[str]:
        """The processes of the seats, the leader's first."""
        record = await self._services.record(name)
        members = sorted((seat.member for seat in record.seats), key=lambda member: member != record.leader)
        return [self._names[member.hex()] for member in members]

    async def rates(self, *loads: Load) -> list[float]:
        """The medians of rounds that take turns."""
        rounds = [[per_s(await load.run(ROUND_S)) for load in loads] for _ in range(ROUNDS)]
        return [statistics.median(rates) for rates in zip(*rounds, strict=True)]

    async def processor_ms(self, load: Load, clients: int) -> dict[str, float]:
        """For one message. The gateway is a part of the process `node`."""
        (leader, *followers), before = await self.seats(load.name), self._net.use()
        count, after = len(await load.run(ROUND_S, clients)), self._net.use()
        spent = {name: after[name].cpu_s - before[name].cpu_s for name in after}
        parts = {
            "gateway": spent["node"],
            "leader": spent[leader],
            "follower": statistics.mean(spent[name] for name in followers) if followers else 0,
            "worker": after[leader].workers_cpu_s - before[leader].workers_cpu_s,
        }
        return {
            f"{load.name}_{clients}_clients_{part}_cpu_ms": round(1000 * seconds / count, 3)
            for part, seconds in parts.items()
            if seconds
        }

    async def pause_s(self, load: Load) -> float:
        """From the kill until a message is answered that was sent after it. That includes noticing the silence."""
        leader, running = (await self.seats(load.name))[0], asyncio.ensure_future(load.run(WARM_S + AFTER_KILL_S))
        await asyncio.sleep(WARM_S)
        os.kill(self._net.pids[leader], signal.SIGKILL)
        killed_s = time.perf_counter()
        await running
        await load.run(0.1)
        return min(one.answered_s for one in load.answers if one.sent_s > killed_s) - killed_s

    async def reads(self) -> dict[str, Any]:
        alone = await self.served("alone", "GET", members=1)
        copied = await self.served("copied", "GET", members=1, copies=(MEMBERS - 1,) * 2)
        one, four = await self.rates(alone, copied)
        rounds = [(*await self.read_ms(alone), *await self.read_ms(copied)) for _ in range(ROUNDS)]
        _, member, gateway, busiest = map(statistics.median, zip(*rounds, strict=True))
        return {
            "reads_of_one_per_s": round(one),
            "reads_of_four_per_s": round(four),
            "reads_ratio": round(four / one, 2),
            "reads_ratio_goal_min": 3,
            "read_of_one_member_cpu_ms": round(member, 3),
            "read_of_four_busiest_member_cpu_ms": round(busiest, 3),
            "read_of_four_gateway_cpu_ms": round(gateway, 3),
        }

    async def read_ms(self, load: Load) -> tuple[float, float]:
        """Processor time for one read: of the gateway, and of the busiest member with its workers."""
        before = self._net.use()
        count, after = len(await load.run(ROUND_S)), self._net.use()
        spent = {
            name: 1000 * (use.cpu_s + use.workers_cpu_s - before[name].cpu_s - before[name].workers_cpu_s) / count
            for name, use in after.items()
        }
        return spent["node"], max(ms for name, ms in spent.items() if name.startswith("provider"))


async def gateway_port(net: Network) -> int:
    courier = ApiClient(net.home / "node" / "door.sock")
    try:
        return (await courier.ask(open_gateway, None)).port
    finally:
        await courier.close()


async def measure(net: Network) -> dict[str, Any]:
    async with await aconnect(net.home) as client:
        trial = Trial(net, client, await gateway_port(net))
        one, four = await trial.served("one", "POST", members=1), await trial.served("four", "POST")
        of_one, of_four = await trial.rates(one, four)
        figures = {
            "messages_of_one_per_s": round(of_one),
            "messages_of_four_per_s": round(of_four),
            "messages_ratio": round(of_four / of_one, 2),
            "messages_ratio_goal_min": 0.4,
            **await trial.processor_ms(one, CLIENTS),
            **await trial.processor_ms(four, CLIENTS),
            **await trial.processor_ms(four, 1),
            **await trial.reads(),
            "takeover_s": round(await trial.pause_s(four), 2),
            "takeover_goal_max_s": 2,
        }
        one.require_each_once()
        four.require_each_once()
        return figures


def main() -> None:
    with network(MEMBERS) as net:
        print(json.dumps({"figures": uvloop.run(measure(net)), "machine": facts(net.home), "peers": {}}))


if __name__ == "__main__":
    main()

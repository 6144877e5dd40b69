"""One of our parties on plain TCP sockets. Arguments: its place, and the descriptors of its two peers in their order.

Each line of input names the files of a plan and of the parts, and a seed for the pairs. It prints seconds, processor
time, and the rounds and bytes that it counted at the sockets.
"""

from __future__ import annotations

import json
import select
import socket
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import numpy as np

from quorate.crypto.digests import digest
from quorate.model.codec import decode
from quorate.model.mpc_plan import Plan
from quorate.mpc import field, party


class Sockets:
    def __init__(self, lines: dict[int, socket.socket]) -> None:
        self.lines, self.rounds, self.sent_bytes = lines, 0, 0

    def exchange(self, messages: Mapping[int, bytes]) -> Mapping[int, bytes]:
        """Each peer sends as much as the other one gets. One byte stands for an empty message."""
        sizes = {peer: len(messages[sum(messages) - peer]) for peer in messages}
        heard = {peer: np.empty(size or 1, np.uint8).data for peer, size in sizes.items()}
        unsent = {self.lines[peer]: memoryview(message or b"-") for peer, message in messages.items()}
        unread = {self.lines[peer]: room for peer, room in heard.items()}
        self.rounds += 1
        self.sent_bytes -= sum(not message for message in messages.values())
        while any(unsent.values()) or any(unread.values()):
            readable, writable, _ = select.select(filter(unread.get, unread), filter(unsent.get, unsent), [])
            for line in writable:
                count = line.send(unsent[line], socket.MSG_DONTWAIT)
                unsent[line] = unsent[line][count:]
                self.sent_bytes += count
            for line in readable:
                unread[line] = unread[line][line.recv_into(unread[line]) or sys.exit("a peer has ended") :]
        return {peer: heard[peer][:size] for peer, size in sizes.items()}


def main(place: int, *descriptors: int) -> None:
    peers = [peer for peer in (1, 2, 3) if peer != place]
    lines = {peer: socket.socket(fileno=number) for peer, number in zip(peers, descriptors, strict=True)}
    field.accelerate()
    for folder, seed in map(json.loads, sys.stdin):
        plan, part = decode(Path(folder, "plan").read_bytes(), Plan), Path(folder, f"part-{place}").read_bytes()
        secrets, sockets = {peer: digest(seed, bytes([place + peer])) for peer in peers}, Sockets(lines)
        Sockets(lines).exchange(dict.fromkeys(peers, b""))
        began, began_cpu = time.perf_counter(), time.process_time()
        finished = party.run(plan, place, part, secrets, sockets.exchange)
        took = [time.perf_counter() - began, time.process_time() - began_cpu]
        Sockets(lines).exchange(dict.fromkeys(peers, b""))
        Path(folder, f"result-{place}").write_bytes(finished.result)
        print(json.dumps([*took, sockets.rounds, sockets.sent_bytes]), flush=True)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))

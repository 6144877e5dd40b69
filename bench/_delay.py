"""A long cable between two new tap devices, for kernels without netem.

    python _delay.py TAP OTHER_TAP DELAY_MS BYTES_PER_S

Each direction has this delay and this rate, and loses nothing. The taps offload segmentation as a network card does,
so a packet has up to 64 KiB, and the relay needs little CPU time.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
TAP_FLAGS = 0x0002 | 0x1000 | 0x4000  # IFF_TAP, IFF_NO_PI and IFF_VNET_HDR
OFFLOADS = 0x01 | 0x02 | 0x04  # TUN_F_CSUM, TUN_F_TSO4 and TUN_F_TSO6
PACKET_BYTES_MAX = 1 << 17


def open_tap(name: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_FLAGS))
    fcntl.ioctl(tap, TUNSETOFFLOAD, OFFLOADS)
    return tap


def relay(one: int, other: int, delay_s: float, bytes_per_s: int) -> None:
    opposite = {one: other, other: one}
    queues: dict[int, deque[tuple[float, bytes]]] = {one: deque(), other: deque()}
    free_at = {one: 0.0, other: 0.0}
    while True:
        waits_s = [max(0.0, queue[0][0] - time.monotonic()) for queue in queues.values() if queue]
        for tap in select.select(queues, [], [], min(waits_s, default=None))[0]:
            packet = os.read(tap, PACKET_BYTES_MAX)
            free_at[tap] = max(free_at[tap], time.monotonic()) + len(packet) / bytes_per_s
            queues[tap].append((free_at[tap] + delay_s, packet))
        for tap, queue in queues.items():
            while queue and queue[0][0] <= time.monotonic():
                with contextlib.suppress(OSError):  # the other device is down
                    os.write(opposite[tap], queue.popleft()[1])


if __name__ == "__main__":
    relay(open_tap(sys.argv[1]), open_tap(sys.argv[2]), int(sys.argv[3]) / 1000, int(sys.argv[4]))

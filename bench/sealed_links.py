"""The CPU time of the post-quantum encryption between nodes, beside that of the jobs whose messages it protects."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from _measure import Figure, report, sized
from _network import network
from _noop import drained_s
from _sealed_client import alone_s, draft

import quorate
from quorate.crypto.pair_keys import PairKeys
from quorate.crypto.signing import Identity
from quorate.crypto.wrapping import SealKey, decrypt_message, encrypt_message
from quorate.model.signing.identity import Suite
from quorate.node.deployment.configs import Switches

BATCH = sized(100, 5)
ALONE = sized(20)
REPEATS = sized(20)
METHOD = (
    f"Sealed no-op jobs on which three providers vote, {BATCH} in a batch and {ALONE} alone. The difference between "
    "two networks would be below the noise, so all messages between the nodes are recorded, and then encrypted and "
    "decrypted again in one process, each with an acknowledgement. A job's CPU time is that of all nodes and workers."
)


def measure_ms(work: Callable[[], object]) -> float:
    began = time.process_time()
    for _ in range(REPEATS):
        work()
    return 1000 * (time.process_time() - began) / REPEATS


class Link:
    """One direction between two nodes."""

    def __init__(self) -> None:
        identities = [Identity.generate(Suite.ED25519_ML_DSA_65, os.urandom) for _ in range(2)]
        self._sender, self._receiver = (identity.node_id for identity in identities)
        self._writer, self._reader = (PairKeys(identity, bytes(32), b"", os.urandom) for identity in identities)

    def exchange_key(self) -> None:
        grant, _ = self._reader.grant(self._sender, self._writer.ask(self._receiver))
        self._writer.accept(self._receiver, grant)

    def measure_ms(self, messages: list[bytes]) -> float:
        def send() -> None:
            for frame in (*messages, *[bytes(64)] * len(messages)):
                self._reader.open(self._sender, 0, self._writer.seal(self._receiver, 0, frame))

        return measure_ms(send)


def read_messages(offsets: dict[Path, int]) -> Iterator[bytes]:
    for path, offset in offsets.items():
        with path.open("rb") as log:
            log.seek(offset)
            while size := log.read(4):
                yield log.read(int.from_bytes(size))


def figures() -> Iterator[Figure]:
    link = Link()
    handshake_ms = 2 * measure_ms(link.exchange_key)
    with network(3, Switches(wire_log=True)) as running, quorate.connect(running.home) as client:
        alone_s(client)
        for name, jobs, run in (
            ("alone", ALONE, lambda: [alone_s(client) for _ in range(ALONE)]),
            ("in a batch", BATCH, lambda: drained_s(client, [draft() for _ in range(BATCH)])),
        ):
            offsets = {path: path.stat().st_size for path in running.home.glob("*/wire.log")}
            before_s = running.cpu_s()
            run()
            job_ms = 1000 * (running.cpu_s() - before_s) / jobs
            own_ms = link.measure_ms(list(read_messages(offsets))) / jobs
            yield Figure(f"Encrypting the messages of a job {name}", "ms", own_ms, "the job", job_ms, at_most=0.05)
    yield Figure("The handshakes of two nodes, once", "ms", handshake_ms, "a job in a batch", job_ms)
    key = SealKey.generate(os.urandom)
    reply_ms = measure_ms(lambda: decrypt_message(key, encrypt_message(key.public, bytes(100), b""), b""))
    yield Figure("Encrypting a reply to a discovery query", "ms", reply_ms, "a job in a batch", job_ms)


def main() -> None:
    report(METHOD, figures())


if __name__ == "__main__":
    main()

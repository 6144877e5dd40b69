"""The process in which parties compute, one after the other. Its standard input is a socket to the node.

It loads all that a party needs, and then locks itself in. So the plan and the messages of peers are worked on only
inside the jail. It gets the masks of one attempt, and never a key of the node or a pair seed.
"""

from __future__ import annotations

import contextlib
import os
import resource
import signal
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, BinaryIO

import msgspec

from quorate.errors import PeerError, QuorateError
from quorate.execute import frames, jail
from quorate.execute.parties.task import PartyEnded, PartyRound, PartySetup, RunParty
from quorate.model.codec import decode
from quorate.model.mpc_plan import Plan
from quorate.mpc.faults import Abort


def attempt(order: RunParty, talk: Callable[[PartyRound], PartyRound]) -> PartyEnded:
    from quorate.mpc import party

    kept: list[bytes] = []

    def exchange(messages: Mapping[int, bytes]) -> Mapping[int, bytes]:
        answer = talk(PartyRound(dict(messages), kept.pop() if kept else b""))
        if not answer.messages:
            raise PeerError("the attempt is over")
        return answer.messages

    try:
        finished = party.run(decode(order.plan, Plan), order.place, order.part, order.secrets, exchange, kept.append)
    except Abort as fault:
        return PartyEnded(aborted=fault.reason)
    except PeerError:
        return PartyEnded()
    return PartyEnded(finished.result, finished.opened)


class _ToNode:
    def __init__(self, source: BinaryIO, sink: BinaryIO) -> None:
        self._source, self._sink = source, sink
        self._decoder = msgspec.msgpack.Decoder(PartySetup | RunParty | PartyRound)

    def read(self) -> Any:
        size = int.from_bytes(self._source.read(frames.PREFIX_BYTES), "little")
        if not size:
            os._exit(0)
        return self._decoder.decode(self._source.read(size))

    def talk(self, message: frames.Frame) -> Any:
        self._sink.write(frames.encode(message))
        self._sink.flush()
        return self.read()


def _locked_in(setup: PartySetup) -> tuple[str, ...]:
    from quorate.mpc import field, party

    if setup.compiled:
        field.accelerate()
    party.warm_up()
    with contextlib.suppress(OSError):  # If the machine runs out of memory, the kernel ends this process first.
        Path("/proc/self/oom_score_adj").write_bytes(b"1000")
    return jail.apply(jail.JailPolicy(data_bytes=setup.data_bytes, parent=setup.parent, niceness=setup.niceness))


def main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The node handles an interrupt at the terminal.
    node = _ToNode(os.fdopen(0, "rb", closefd=False), os.fdopen(0, "wb", closefd=False))
    try:
        layers = _locked_in(node.read())
    except (ImportError, QuorateError) as fault:
        node.talk(frames.Unfit(str(fault)))
        return
    said: frames.Frame = frames.WorkerReady(layers, "", "")
    while True:
        order = node.talk(said)
        began_ns = time.process_time_ns()
        said = msgspec.structs.replace(
            attempt(order, node.talk),
            cpu_ms=1 + (time.process_time_ns() - began_ns) // 1_000_000,
            memory_peak_bytes=resource.getrusage(resource.RUSAGE_SELF).ru_maxrss << 10,
            layers=layers,
        )
        del order


if __name__ == "__main__":
    main()

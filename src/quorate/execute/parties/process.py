"""The worker process that runs one party of a job on secret shares at a time. Its stdin is a socket to the node.

It loads all libraries and then jails itself, so plans and peers' messages are only processed inside the jail. It
receives the random masks for one attempt, but never the node's keys or the seeds that the node shares with a peer.
"""

from __future__ import annotations

import resource
import time
from collections.abc import Callable, Mapping

import msgspec

from quorate.errors import PeerError, QuorateError
from quorate.execute import frames, worker_jail
from quorate.execute.parent_channel import ToParent
from quorate.execute.parties.task import PartyEnded, PartyRound, PartySetup, RunParty
from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.serialization.codec import decode
from quorate.mpc.failures import Abort, OutOfRange


def attempt(order: RunParty, talk: Callable[[PartyRound], PartyRound]) -> PartyEnded:
    from quorate.mpc import party

    kept: list[bytes] = []

    def exchange(messages: Mapping[int, bytes]) -> Mapping[int, bytes]:
        answer = talk(PartyRound(dict(messages), kept.pop() if kept else b""))
        if not answer.messages:
            raise PeerError(
                "the attempt is over: the node ended this try at a job on secret shares before the other parties' "
                "messages arrived"
            )
        return answer.messages

    try:
        finished = party.run(decode(order.plan, Plan), order.place, order.part, order.secrets, exchange, kept.append)
    except OutOfRange as error:
        return PartyEnded(aborted=error.reason, out_of_range=error.input_number)
    except Abort as error:
        return PartyEnded(aborted=error.reason)
    except PeerError:
        return PartyEnded()
    return PartyEnded(finished.result, finished.opened)


def _enter_jail(setup: PartySetup) -> tuple[str, ...]:
    from quorate.mpc import field, party

    if setup.compiled:
        field.accelerate()
    party.warm_up()
    worker_jail.die_first_without_memory()
    return worker_jail.apply(
        worker_jail.JailPolicy(data_bytes=setup.data_bytes, parent=setup.parent, niceness=setup.niceness)
    )


def main() -> None:
    node = ToParent(PartySetup | RunParty | PartyRound)
    try:
        layers = _enter_jail(node.read())
    except (ImportError, QuorateError) as error:
        node.ask(frames.Unfit(str(error)))
        return
    reply: frames.Frame = frames.WorkerReady(layers, "", "")
    while True:
        order = node.ask(reply)
        began_ns = time.process_time_ns()
        reply = msgspec.structs.replace(
            attempt(order, node.ask),
            cpu_ms=1 + (time.process_time_ns() - began_ns) // 1_000_000,
            memory_peak_bytes=resource.getrusage(resource.RUSAGE_SELF).ru_maxrss << 10,
            layers=layers,
        )
        del order


if __name__ == "__main__":
    main()

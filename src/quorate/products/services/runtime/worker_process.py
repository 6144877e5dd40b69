"""The jailed process that runs one release. Its standard input is a socket to its parent, which stores the chunks."""

from __future__ import annotations

import gc

if __name__ == "__main__":
    gc.disable()  # to speed up the imports

import encodings.latin_1  # noqa: F401 - nothing can be imported inside the jail
from functools import partial

from msgspec.structs import replace

from quorate.errors import QuorateError
from quorate.execute import frames
from quorate.execute.parent_channel import ToParent
from quorate.execute.runtimes.published import published
from quorate.execute.warm_workers.process import WarmWorkerSetup, enter_jail, live
from quorate.execute.wasm.settings import ensure_stack
from quorate.model.units import MIB
from quorate.products.services.runtime import messages
from quorate.products.services.runtime.fork_server import fork_on_demand
from quorate.products.services.runtime.machine import AppFailed, AppMachine
from quorate.products.services.runtime.password_hashes import SCRYPT_BYTES_MAX
from quorate.products.services.runtime.piece_exchange import RemoteChunks

CACHE_BYTES = 32 * MIB
HOST_BYTES = 192 * MIB + SCRYPT_BYTES_MAX
"""The memory that a worker may use in addition to the memory of its guest."""
BODY_COPIES = 6
"""The most copies of a large body that a worker holds while passing it to or from the guest."""


def _make_image(parent: ToParent, machine: AppMachine) -> None:
    try:
        for part in machine.image_parts():
            parent.send(messages.AppImagePart(part))
    except AppFailed as error:
        return parent.send(messages.AppImageMade(error.why, machine.read_log()))
    return parent.send(messages.AppImageMade(""))


def _run(parent: ToParent, machine: AppMachine, pieces: RemoteChunks, order: messages.RunAppCalls) -> None:
    state = order.state
    for call in order.calls:
        pieces.keeps = not call.is_read
        end, failure = machine.answer(state, call)
        state = end.state
        facts = (state.folder, state.size_bytes, end.fuel, end.log, end.events, end.letters, end.wrote)
        parent.send(messages.AppCallEnded(replace(end.reply, body=b""), *facts, failure, pieces.made(), end.reply.body))
        machine.tidy()


def _serve(forker: int, files: list[int], parent: ToParent) -> None:
    setup = parent.read()
    pieces = RemoteChunks(parent, CACHE_BYTES)
    try:
        ensure_stack()
        machine = AppMachine(setup.release, dict(zip(setup.files, files, strict=True)), pieces)
        gc.freeze()
        gc.enable()
        host_bytes = HOST_BYTES + BODY_COPIES * setup.release.upload_bytes
        limits = WarmWorkerSetup(forker, setup.release.memory_bytes + host_bytes, setup.niceness)
        parent.send(frames.WorkerReady(enter_jail(limits), "", ""))
    except (QuorateError, OSError, ValueError) as error:
        return parent.send(frames.Unfit(str(error)))
    while True:
        order = parent.read()
        if isinstance(order, messages.MakeAppImage):
            _make_image(parent, machine)
        else:
            _run(parent, machine, pieces, order)


if __name__ == "__main__":
    published()
    live(partial(_serve, *fork_on_demand()), messages.ToAppWorker)

"""The process that unpacks one image, or runs one container. It has no key, and it is never root when it reads its
order.

Its standard input is a socket to the provider. Its working folder is the root file system of the image.
"""

from __future__ import annotations

import os
import resource
import socket
from pathlib import Path

from quorate.errors import InvalidField, UserError, WorldError
from quorate.execute import frames, jail
from quorate.execute.containers import messages, namespaces, running
from quorate.execute.containers.archive import FIELD, PIECE_BYTES, PROCESSORS, read_image
from quorate.execute.containers.unpack import unpack
from quorate.model.units import MIB

ORDER_BYTES_MAX = 256 * MIB
UNPACKING_MEMORY_BYTES = 1024 * MIB


def main() -> None:
    line = socket.socket(fileno=0)
    try:
        answer = _work(line)
    except UserError as fault:
        answer = frames.RefusedTask(0, type(fault).__name__, fault.message, fault.field, fault.limit, fault.fix)
    except WorldError as fault:
        answer = messages.WardenBroke(str(fault))
    except OSError as fault:
        answer = messages.WardenBroke(os.strerror(fault.errno or 0))  # its own text may name a file of the job
    line.sendall(frames.encode(answer))
    os._exit(0)


def _work(line: socket.socket) -> frames.Frame:
    reader, orders = frames.FrameReader(messages.ToWarden, ORDER_BYTES_MAX), list[frames.Frame]()
    os.umask(0o022)
    namespaces.enter(line.fileno())
    while not orders and (data := line.recv(PIECE_BYTES)):
        orders += reader.feed(data)
    match orders:
        case [messages.UnpackImage() as order]:
            return _unpacked(order)
        case [messages.RunContainer() as run]:
            return messages.ContainerEnded(running.run(run, lambda news: line.sendall(frames.encode(news))))
    raise WorldError("the warden got no order")


def _unpacked(order: messages.UnpackImage) -> messages.ImageUnpacked:
    """Even a mistake in the handling of paths could not write outside: the folder is the root of this process."""
    here = PROCESSORS[jail.machine_name()]
    os.chroot(".")
    jail.drop_privileges()
    jail.lower_limits({resource.RLIMIT_DATA: UNPACKING_MEMORY_BYTES})
    os.nice(jail.JailPolicy().niceness)
    image = read_image(order.archive)
    if image.processor != here:
        fix = f"docker build --platform linux/{here}"
        raise InvalidField(f"the image is for {image.processor}", field=FIELD, limit=here, fix=fix)
    return messages.ImageUnpacked(unpack(image, Path("/"), order.room_bytes))


if __name__ == "__main__":
    main()

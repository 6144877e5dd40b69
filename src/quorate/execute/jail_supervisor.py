"""The fork server for supervisors. A supervisor is a process that unpacks one image or runs one command in a jail.

A supervisor holds no keys, and gives up root before it reads its order (that task). With the argument `tracer` it uses
no namespaces and keeps its user. The server forks one for each message on its standard input, which carries
descriptors: a socket to the provider, the order's base directory and, optionally, the process list of a control group
to join.
"""

from __future__ import annotations

import contextlib
import gc
import os
import resource
import signal
import socket
import sys
from pathlib import Path

from quorate.errors import InvalidField, UserError, WorldError
from quorate.execute import frames, worker_jail
from quorate.execute.containers.archive import FIELD, PIECE_BYTES, PROCESSORS, read_image, read_images
from quorate.execute.containers.unpack import unpack
from quorate.execute.sandbox import messages, namespaces, syscall_filter, traced_folder
from quorate.execute.sandbox.backend import TRACER
from quorate.execute.sandbox.command import JailHandles
from quorate.execute.sandbox.run import run
from quorate.model.units import MIB

ORDER_BYTES_MAX = 256 * MIB
UNPACKING_MEMORY_BYTES = 1024 * MIB
_reader = frames.FrameReader(messages.ToSupervisor, ORDER_BYTES_MAX)
"""Created before the fork, because creating it takes milliseconds."""


def main() -> None:
    control = socket.socket(fileno=0)
    signal.signal(signal.SIGCHLD, _reap)
    signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C reaches the provider too, which ends its runs
    for is_on_disk in (False, True):  # cache the filters for all supervisors
        syscall_filter.jail_filter(worker_jail.machine_name(), is_on_disk=is_on_disk)
    gc.freeze()
    while descriptors := socket.recv_fds(control, 1, 3)[1]:
        with contextlib.suppress(OSError):  # if the fork fails, the provider sees its socket close
            if not os.fork():
                _become_supervisor(*descriptors)
        for descriptor in descriptors:
            os.close(descriptor)


def _reap(*_: object) -> None:
    with contextlib.suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


def _become_supervisor(channel: int, folder: int, group: int | None = None) -> None:
    try:
        if group is not None:
            os.write(group, b"0")
            os.close(group)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        os.dup2(channel, 0)  # replace the control socket, which carries other supervisors' sockets
        os.fchdir(folder)
        os.close(folder)
        _respond(socket.socket(fileno=channel))
    finally:
        os._exit(0)


def _respond(channel: socket.socket) -> None:
    try:
        response = _execute_order(channel)
    except UserError as error:
        response = frames.refusal_of(0, error, error.field)
    except WorldError as error:
        response = messages.SupervisorBroke(str(error))
    except OSError as error:
        response = messages.SupervisorBroke(os.strerror(error.errno or 0))  # str(error) may name a job's file
    channel.sendall(frames.encode(response))


def _execute_order(channel: socket.socket) -> frames.Frame:
    orders: list[frames.Frame] = []
    os.umask(0o022)
    (traced_folder if sys.argv[1:] == [TRACER] else namespaces).enter(channel.fileno())
    data, handles, _, _ = socket.recv_fds(channel, PIECE_BYTES, len(JailHandles._fields))
    if not handles:  # descriptors arrive with a dummy byte, which is not part of the order
        orders += _reader.feed(data)
    while not orders and (data := channel.recv(PIECE_BYTES)):
        orders += _reader.feed(data)
    match orders:
        case [messages.UnpackImage() as order]:
            return _unpack_image(order, handles)
        case [messages.RunCommand() as command]:
            return messages.CommandEnded(run(command, lambda update: channel.sendall(frames.encode(update)), handles))
    raise WorldError(
        "the jail's supervisor process got no order to unpack an image or run a command, which is an internal error"
    )


def _unpack_image(order: messages.UnpackImage, handles: list[int]) -> messages.ImageUnpacked:
    """Unpack the image inside a chroot, so that even a bug in path handling cannot write outside the directory."""
    here = PROCESSORS[worker_jail.machine_name()]
    os.chroot(".")
    worker_jail.drop_privileges()
    worker_jail.lower_limits({resource.RLIMIT_DATA: UNPACKING_MEMORY_BYTES})
    os.nice(worker_jail.JailPolicy().niceness)
    archive = os.fdopen(handles[0], "rb") if handles else order.archive
    image = read_images(archive).get(order.processor) if order.version >= 3 else read_image(archive)
    if image is None:
        message = f"the archive has no image for {order.processor[:16]!r}, the processor that the job names"
        raise InvalidField(message, field=FIELD, fix=f"docker build --platform linux/{here}")
    if image.processor != here:
        fix = f"docker build --platform linux/{here}"
        raise InvalidField(
            f"the image is for {image.processor}, which is not this machine's processor",
            field=FIELD,
            limit=here,
            fix=fix,
        )
    return unpack(image, Path("/"), order.room_bytes, is_pinned=order.is_pinned, version=order.version)


if __name__ == "__main__":
    main()

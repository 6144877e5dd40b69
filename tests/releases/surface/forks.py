"""Runs each `quorate` of a shell in a fork of one process, which has loaded the commands once.

The product's warm process does this only for the commands that ask a node. The forks run one after the other.
"""

from __future__ import annotations

import contextlib
import gc
import marshal
import os
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from tests.support.repository import ROOT

FRONT = """
import _socket, marshal, posix, sys
connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
connection.connect(sys.argv[1])
streams = b"".join(number.to_bytes(4, sys.byteorder) for number in range(3))
request = marshal.dumps((sys.argv[2:], posix.getcwd(), posix.environ))
connection.sendmsg([request], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
sys.exit(connection.recv(1)[0])
"""
REQUEST_BYTES_MAX = 1 << 18


@contextlib.contextmanager
def forked_quorate() -> Iterator[str]:
    """Gives the definition of the shell function `quorate`, which works until the block ends."""
    with (
        tempfile.TemporaryDirectory(prefix="q-", dir="/tmp") as folder,
        socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener,
    ):
        listener.bind(path := f"{folder}/forks.sock")
        listener.listen()
        command = [sys.executable, "-m", __name__]
        with subprocess.Popen(command, cwd=ROOT, stdin=listener.fileno(), start_new_session=True) as server:
            listener.close()
            try:
                yield f'quorate() {{ {shlex.join([sys.executable, "-IS", "-c", FRONT, path])} "$@"; }}'
            finally:
                os.killpg(server.pid, signal.SIGKILL)


def serve() -> None:
    """Returns only in a fork, which then has the arguments, folder, environment and streams of a command."""
    with socket.socket(fileno=os.dup(0)) as listener:
        while True:
            with listener.accept()[0] as connection:
                if not (fork := os.fork()):
                    request, streams, *_ = socket.recv_fds(connection, REQUEST_BYTES_MAX, 3)
                    break
                code = os.waitstatus_to_exitcode(os.waitpid(fork, 0)[1])
                connection.send(bytes([code if code >= 0 else 128 - code]))
    sys.argv[1:], folder, environment = marshal.loads(request)
    os.chdir(folder)
    os.environb.update(environment)
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    sys.stdin, sys.stdout, sys.stderr = (
        os.fdopen(old.fileno(), old.mode, encoding=old.encoding, errors=old.errors, closefd=False)
        for old in (sys.stdin, sys.stdout, sys.stderr)
    )


if __name__ == "__main__":
    from quorate.cli.command_tree import app
    from quorate.cli.start import start

    for name in app:
        app[name]  # loads the group
    gc.freeze()
    serve()
    sys.exit(start())

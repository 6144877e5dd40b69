"""A child's end of the channel to its parent (see `child_process`). It uses blocking I/O, and trusts the parent."""

from __future__ import annotations

import os
import signal
from typing import Any

from quorate.execute import frames


class ToParent:
    """Reads frames of type `orders`. The process exits if the parent is gone, or after the timeout `idle_s`, if set."""

    def __init__(self, orders: Any, idle_s: float = 0) -> None:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # The parent handles an interrupt at the terminal.
        self.source, self.sink = os.fdopen(0, "rb", closefd=False), os.fdopen(0, "wb", closefd=False)
        self._orders = frames.decoder_of(orders)
        self._idle_s = idle_s

    def read(self) -> Any:
        signal.setitimer(signal.ITIMER_REAL, self._idle_s)  # on timeout, SIGALRM ends the process
        size = int.from_bytes(self.source.read(frames.PREFIX_BYTES), "little")
        signal.setitimer(signal.ITIMER_REAL, 0)
        if not size:
            os._exit(0)
        return self._orders.decode(self.source.read(size))

    def send(self, message: object) -> None:
        self.sink.write(frames.encode(message))
        self.sink.flush()

    def ask(self, message: frames.Frame) -> Any:
        self.send(message)
        return self.read()

"""The first code of the program `quorate`. It offers the command to a warm process, and else runs it here.

Each import of this file delays every command, so `cli/main.py` is loaded only when it is needed.
"""

from __future__ import annotations

import gc
import os
import sys

from quorate.cli.warm.front import hand_over
from quorate.errors import QuorateError

INTERRUPTED = 130


def start() -> int:
    """Runs the command of this process; the answer is the exit code."""
    # Loading makes many objects and almost no garbage. A short command so ends before the first search.
    gc.set_threshold(300_000, 20, 20)
    given = sys.argv[1:]
    try:
        if (code := hand_over(given)) is not None:
            os._exit(_unless_interrupted(code))  # this process has written nothing, so it has nothing to flush
        from quorate.cli.main import main

        return _unless_interrupted(main(given))
    except QuorateError as error:
        from quorate.cli.main import ended_with

        return ended_with(error, given)
    except KeyboardInterrupt:
        from quorate.cli.main import interrupted

        return _unless_interrupted(interrupted(given))
    finally:
        gc.freeze()


def _unless_interrupted(code: int) -> int:
    """Ends an interrupted command by SIGINT. A shell shows 130 either way, but only the signal stops its loop."""
    if code == INTERRUPTED:
        import signal

        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
    return code

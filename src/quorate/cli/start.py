"""The entry point of `quorate`. It hands the command to a warm (preloaded) process if possible, or else runs it here.

Every import in this file slows down every command, so `cli/main.py` is loaded only when it is needed.
"""

from __future__ import annotations

import gc
import os
import sys

from quorate.cli.warm.front import hand_over
from quorate.errors import QuorateError

INTERRUPTED = 130


def start() -> int:
    """Run the command in `sys.argv`, and return its exit code."""
    # Imports create many objects but little garbage. With this threshold, a short command ends before any collection.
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
    """Return `code`, or die by SIGINT if interrupted. Both give 130, but only the signal ends a shell's loop."""
    if code == INTERRUPTED and os.name == "posix":
        import signal

        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
    return code

"""The first code of the program `quorate`. It offers the command to a warm process, and else runs it here.

Each import of this file delays every command, so `cli/main.py` is loaded only when it is needed.
"""

from __future__ import annotations

import gc
import os
import sys

from quorate.cli.warm.front import hand_over
from quorate.errors import QuorateError


def start() -> int:
    """Runs the command of this process; the answer is the exit code."""
    # Loading makes many objects and almost no garbage. Searching them often, and again at the exit, is slow.
    gc.set_threshold(50_000, 20, 20)
    given = sys.argv[1:]
    try:
        if (code := hand_over(given)) is not None:
            os._exit(code)  # this process has written nothing, so it has nothing to flush
        from quorate.cli.main import main

        return main(given)
    except QuorateError as error:
        from quorate.cli.main import ended_with

        return ended_with(error, given)
    except KeyboardInterrupt:
        from quorate.cli.main import interrupted

        return interrupted(given)
    finally:
        gc.freeze()

"""Where there are no threads, tqdm must not warn that it lacks the one which redraws a stalled bar."""

from .for_threading import LACKS_THREADS


def adapt(module: object) -> None:
    if LACKS_THREADS:
        vars(module)["tqdm"].monitor_interval = 0

"""Several threads can read a model's code at once."""

import gc
import time
from concurrent.futures import ThreadPoolExecutor

from quorate.execute.functions.catalogue.comments import without_comments


def test_a_switch_of_threads_during_a_garbage_collection_does_not_break_the_parser():
    source = "x = [[1, (2, 3)]]\n" * 200

    def read_at(depth):
        return read_at(depth - 1) if depth else without_comments(source)

    thresholds = gc.get_threshold()
    gc.set_threshold(500, 10**6)
    gc.callbacks.append(switch := lambda *_: time.sleep(0.001))
    try:
        with ThreadPoolExecutor(4) as threads:
            assert set(threads.map(read_at, range(8))) == {source}
    finally:
        gc.callbacks.remove(switch)
        gc.set_threshold(*thresholds)

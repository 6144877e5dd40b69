"""One of MPyC's three parties, the peer of `shares.py`. MPyC reads its own options.

Each line of input names a work and a file with two arrays. The answer is the seconds from input to output.
"""

from __future__ import annotations

import sys
import time
from functools import partial

import numpy as np
from mpyc.runtime import mpc

WORKS = {
    "products": (mpc.SecFld(2**61 - 1), np.multiply),
    "comparisons": (mpc.SecInt(32), np.less),
    "scores": (mpc.SecInt(48), np.matmul),
}


async def timed(name: str, path: str) -> float:
    kind, work = WORKS[name]
    plain = list(np.load(path).values())
    await mpc.transfer(0)  # all parties start together
    began = time.perf_counter()
    x, y = (mpc.input(kind.array(shape=one.shape) if mpc.pid else kind.array(one), senders=0) for one in plain)
    answer = await mpc.output(work(x, y), receivers=0)
    seconds = time.perf_counter() - began
    await mpc.transfer(0)
    assert mpc.pid or (answer == work(*plain).astype(int)).all()
    return seconds


mpc._loop.create_server = partial(mpc._loop.create_server, host="127.0.0.1")  # it would listen on every address
mpc.run(mpc.start())
for line in sys.stdin:
    print(mpc.run(timed(*line.split())), flush=True)

"""One of MPyC's three parties; MPyC reads its own options. Each line of input names a work and a file with two arrays.

It prints the seconds from shared inputs to shared outputs, their processor time, and the seconds with input and output.
"""

import json
import sys
import time
from functools import partial

import numpy as np
from mpyc.runtime import mpc

WORKS = {
    "products": (mpc.SecFld(2**61 - 1), np.multiply),
    "comparisons": (mpc.SecInt(64), np.less),
    "scoring": (mpc.SecFxp(32, 16), np.matmul),
    "integer_matrix": (mpc.SecInt(48), np.matmul),
}


async def timed(name: str, path: str) -> list[float]:
    (kind, work), plain = WORKS[name], list(np.load(path).values())
    if kind.frac_length:
        plain = [one / 2**kind.frac_length for one in plain]
    await mpc.transfer(0)
    first = time.perf_counter()
    empty = partial(kind.array, integral=False) if kind.frac_length else kind.array
    x, y = (mpc.input(empty(shape=one.shape) if mpc.pid else kind.array(one), senders=0) for one in plain)
    await mpc.gather(x, y)
    await mpc.transfer(0)
    began, began_cpu = time.perf_counter(), time.process_time()
    z = work(x, y)
    await mpc.gather(z)
    took = [time.perf_counter() - began, time.process_time() - began_cpu]
    await mpc.transfer(0)
    answer = await mpc.output(z, receivers=0)
    took.append(time.perf_counter() - first)
    await mpc.transfer(0)
    assert mpc.pid or (abs(answer - work(*plain)) < 1e-4 if kind.frac_length else answer == work(*plain) * 1).all()
    return took


mpc._loop.create_server = partial(mpc._loop.create_server, host="127.0.0.1")  # it would listen on every address
mpc.run(mpc.start())
for line in sys.stdin:
    print(json.dumps(mpc.run(timed(*json.loads(line)))), flush=True)

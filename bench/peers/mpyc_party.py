"""One of MPyC's three parties; MPyC reads its own options. Each line of input names a work and a file with two arrays.

It prints the seconds from shared inputs to shared outputs, their processor time, and the seconds with input and output.
"""

import json
import sys
import time
from functools import partial

import numpy as np
from mpyc.runtime import mpc

# Products use our prime. The scores are integers, as ours are, so MPyC truncates nothing either.
WORKS = {
    "products": (mpc.SecFld(2**61 - 1), np.multiply),
    "comparisons": (mpc.SecInt(64), np.less),
    "scoring": (mpc.SecInt(48), np.matmul),
}


async def timed(name: str, path: str) -> list[float]:
    (kind, work), plain = WORKS[name], list(np.load(path).values())
    await mpc.transfer(0)
    first = time.perf_counter()
    x, y = (mpc.input(kind.array(shape=one.shape) if mpc.pid else kind.array(one), senders=0) for one in plain)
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
    assert mpc.pid or (answer == work(*plain).astype(int)).all()
    return took


mpc._loop.create_server = partial(mpc._loop.create_server, host="127.0.0.1")  # it would listen on every address
mpc.run(mpc.start())
for line in sys.stdin:
    print(json.dumps(mpc.run(timed(*json.loads(line)))), flush=True)

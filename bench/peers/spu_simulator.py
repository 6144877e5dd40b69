"""Runs one work on SPU's simulator of three ABY3 parties, saves the result, and prints the CPU seconds of a warm run.

python spu_simulator.py WORK ARRAYS.npz RESULT.npy
"""

import json
import sys
import time

import jax
import numpy as np
import spu
from spu.utils import simulation

STEPS = 8


def descend(x, y):
    weights = jax.numpy.zeros(x.shape[1])
    for _ in range(STEPS):
        weights += 4 * (x.T @ (y - jax.nn.sigmoid(x @ weights)) / len(x))
    return weights


WORKS = {"comparisons": lambda x, y: x < y, "regression": descend}

if __name__ == "__main__":
    work, given, result = sys.argv[1:]
    arrays = list(np.load(given).values())
    simulator = simulation.Simulator.simple(3, spu.ProtocolKind.ABY3, spu.FieldType.FM64)
    simulated = simulation.sim_jax(simulator, WORKS[work])
    simulated(*arrays)
    began = time.process_time()
    answer = simulated(*arrays)
    print(json.dumps(time.process_time() - began))
    np.save(result, answer)

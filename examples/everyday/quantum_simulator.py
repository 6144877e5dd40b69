"""A simulator of quantum circuits with up to 20 qubits. It computes all amplitudes with numpy, on ordinary processors.

    quorate run quantum_simulator.py 20                          # entangles all qubits
    quorate run quantum_simulator.py 2 "h 0; cx 0 1; t 1" 7      # qubits, circuit, seed of the samples

The gates are h, x, y, z, s and t. Each c before a gate takes one more qubit as a control. Qubit 0 is the left digit.
"""

import sys

import numpy as np

QUBITS_MAX, SHOTS = 20, 1000
HALF = 0.5**0.5
GATES = {
    "h": (HALF, HALF, HALF, -HALF),
    "x": (0, 1, 1, 0),
    "y": (0, -1j, 1j, 0),
    "z": (1, 0, 0, -1),
    "s": (1, 0, 0, 1j),
    "t": (1, 0, 0, HALF + HALF * 1j),
}


def apply(state, name, *wires):
    """Changes the state, which has one axis for each qubit."""
    known = {str(qubit) for qubit in range(state.ndim)}
    if name.lstrip("c") not in GATES or not len(name) == len(wires) == len(known.intersection(wires)):
        sys.exit(f"the simulator has no gate `{name} {' '.join(wires)}` on {state.ndim} qubits")
    pair = np.moveaxis(state, list(map(int, wires)), range(len(wires)))[(1,) * (len(wires) - 1)]
    a, b, c, d = GATES[name[-1]]
    pair[0], pair[1] = a * pair[0] + b * pair[1], c * pair[0] + d * pair[1]


def main(qubits="3", circuit="", seed="0"):
    count = int(qubits)
    if not 1 <= count <= QUBITS_MAX:
        sys.exit(f"the simulator takes 1 to {QUBITS_MAX} qubits, not {count}")
    state = np.zeros((2,) * count, dtype=complex)
    state.flat[0] = 1
    gates = circuit.split(";") if circuit else ["h 0", *(f"cx 0 {qubit}" for qubit in range(1, count))]
    for gate in filter(str.strip, gates):
        apply(state, *gate.split())
    chances = abs(state.ravel()) ** 2
    shots = np.random.default_rng(int(seed)).choice(chances.size, SHOTS, p=chances)
    print(f"simulator: {count} qubits, {SHOTS} shots; state, amplitude, times seen")
    seen = zip(*np.unique(shots, return_counts=True), strict=True)
    for outcome, times in sorted(seen, key=lambda pair: -pair[1])[:8]:
        print(f"{outcome:0{count}b} {state.flat[outcome]:+z.6f} {times}")


main(*sys.argv[1:])

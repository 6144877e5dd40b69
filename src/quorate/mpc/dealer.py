"""The client's arithmetic: it splits (deals) its inputs into shares for three parties, and reconstructs the result.

The client also deals a random key. The parties return tags, which are inner products of the key with blocks of the
outputs. A party that alters its output share would need the key to fix the tag, so any two honest shares are enough. A
"place" is a party's number, and `lanes` is the number of primes in use.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from hmac import compare_digest
from itertools import combinations
from typing import NamedTuple

import numpy as np

from quorate.crypto.digests import KEY_BYTES, keyed
from quorate.model.job_parts.mpc_plan import Plan
from quorate.mpc import field
from quorate.mpc.failures import Abort, NoHonestPair
from quorate.mpc.field import Residues
from quorate.mpc.plans.arrays import require_inputs
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.circuit import Circuit
from quorate.mpc.plans.schedule import order_of
from quorate.mpc.sharing import Noise, value_at


class JoinedOutputs(NamedTuple):
    """The `outputs`, as int64 or as larger Python integers, and the parties whose shares were `wrong`."""

    outputs: tuple[np.ndarray, ...]
    wrong: tuple[int, ...]


def deal(plan: Plan, inputs: Sequence[np.ndarray], seed: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the input shares of parties 1, 2 and 3. `seed` must be 32 secret random bytes, new for each job. If the
    parties of the plan exchange no messages (`silent`), they also get each input times the key, to compute the tags."""
    circuit = check(plan)
    require_inputs(plan, inputs)
    order, lanes = order_of(circuit), circuit.primes
    key = _result_key(seed, lanes, order.key_elements)
    values = field.of_integers(np.concatenate([np.asarray(array, np.int64).ravel() for array in inputs]), lanes)
    secret = field.joined([values, key, field.times(values, key)] if order.silent else [values, key])
    first = keyed(seed, "first part")
    line = {0: secret, 1: read_part(1, first, *secret.shape)}
    return first, field.to_bytes(value_at(line, 2)), field.to_bytes(value_at(line, 3))


def deal_key(plan: Plan, seed: bytes) -> tuple[bytes, ...]:
    """Return shares of the tag key alone, which is all that the proposer of a job with several data owners deals."""
    circuit = check(plan)
    return _all_three(_result_key(seed, circuit.primes, order_of(circuit).key_elements), seed)


def deal_own(inputs: Sequence[np.ndarray], lanes: int, seed: bytes) -> tuple[bytes, ...]:
    """Return the input shares of one data owner in a job with several owners."""
    return _all_three(field.of_integers(np.concatenate([array.ravel() for array in inputs]), lanes), seed)


def _all_three(secret: Residues, seed: bytes) -> tuple[bytes, ...]:
    """Return explicit shares for all three parties. `deal` sends party 1 only a seed, but a provider that merges the
    shares of several owners would need numpy to expand it."""
    line = {0: secret, 1: Noise(seed, "first shares").residues(*secret.shape)}
    return field.to_bytes(line[1]), field.to_bytes(value_at(line, 2)), field.to_bytes(value_at(line, 3))


def read_part(place: int, part: bytes, lanes: int, count: int) -> Residues:
    """Decode a party's input shares. Those of party 1 are random, so a single owner sends only their seed."""
    is_seed = place == 1 and len(part) == KEY_BYTES
    shares = Noise(part, "part").residues(lanes, count) if is_seed else field.of_bytes(part, lanes, count)
    if shares is None:
        raise Abort("part")
    return shares


def join(plan: Plan, seed: bytes, results: Mapping[int, bytes]) -> JoinedOutputs:
    """Reconstruct the outputs from the results of two or three parties. Raises NoHonestPair if no two are correct."""
    circuit = check(plan)
    order, lanes = order_of(circuit), circuit.primes
    key, count = _result_key(seed, lanes, order.key_elements), order.output_elements
    read = {place: field.of_bytes(results[place], lanes, count + order.tag_elements) for place in sorted(results)}
    for line in map(dict, combinations([each for each in read.items() if each[1] is not None], 2)):
        outputs, tags = np.split(value_at(line, 0), [count], axis=1)
        if compare_digest(field.to_bytes(field.dots(outputs, key)), field.to_bytes(tags)):
            others = [place for place in read if place not in line]
            wrong = tuple(place for place in others if results[place] != field.to_bytes(value_at(line, place)))
            return JoinedOutputs(_arrays(circuit, outputs), wrong)
    fix = "run the job again with other operators"
    raise NoHonestPair(
        f"no two of the result's {len(results)} shares fit together, so the result of the job on secret shares cannot "
        "be reconstructed",
        field="result",
        fix=fix,
    )


def _result_key(seed: bytes, lanes: int, count: int) -> Residues:
    return Noise(seed, "result key").residues(lanes, count)


def _arrays(circuit: Circuit, outputs: Residues) -> tuple[np.ndarray, ...]:
    gates = [circuit.gates[at] for at in circuit.outputs]
    # An output that an owner has pushed out of its range stays as large as it is, for the caller to refuse.
    pieces = map(field.to_integers, field.cut(outputs, [(gate.size,) for gate in gates]))
    return tuple(
        (piece if gate.bits <= 64 else piece.astype(object)).reshape(gate.shape)
        for gate, piece in zip(gates, pieces, strict=True)
    )

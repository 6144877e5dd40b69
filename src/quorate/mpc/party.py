"""Runs a plan, the program of a job on secret shares, as one of the three parties, deterministically and without I/O.

The result has *tags*: its inner products with the client's secret key, which expose an altered share. The parties of a
`silent` plan exchange no messages. `lanes` is the number of primes in use.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from itertools import chain
from typing import NamedTuple

import numpy as np

from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.units import Digest
from quorate.mpc import field
from quorate.mpc.cheat_detection import check, check_part
from quorate.mpc.compare import negative
from quorate.mpc.dealer import read_part
from quorate.mpc.field import Residues
from quorate.mpc.input_ranges import check_ranges
from quorate.mpc.packed import shifts, signs
from quorate.mpc.plans import checker
from quorate.mpc.plans.arrays import constant_array, moved
from quorate.mpc.plans.circuit import MOVES, PRODUCTS, Circuit, Gate
from quorate.mpc.plans.schedule import COMPARED_BITS_MIN, GateOrder, PackedBatches, batch_packed, order_of
from quorate.mpc.rounds import Exchange, Factors, Peers, PendingShare, shifted
from quorate.mpc.sharing import Noise
from quorate.mpc.shuffle import permute
from quorate.mpc.sorting import rank
from quorate.mpc.steps import Step, together


class Finished(NamedTuple):
    """A party's share of the `result`. `opened` is a digest of all revealed values, equal if all are honest."""

    result: bytes
    opened: Digest
    rounds: int
    sent_bytes: int


def warm_up() -> None:
    """Trigger the lazy initialization of libraries, so that `run` opens no file."""
    square = Noise(bytes(32), "warm up").residues(1, 4).reshape(1, 2, 2)
    field.matmul(square, square)


def run(
    plan: Plan,
    place: int,
    part: bytes,
    secrets: Mapping[int, bytes],
    exchange: Exchange,
    keep: Callable[[bytes], None] = lambda unchecked: None,
) -> Finished:
    """Run `plan` as party number `place` on its input shares `part`. Raises Abort if a check fails.

    `secrets` has 32 bytes for each peer, which must be new for every attempt. `keep` receives the share of the result
    before the last check. That share is correct if any honest party passes the check.
    """
    circuit = checker.check(plan)  # proves the ranges that set all mask widths (rule 4, see rounds.py)
    order = order_of(circuit)
    lanes = circuit.primes
    peers = Peers(place, secrets, exchange)
    shares = read_part(place, part, lanes, order.part_elements)
    inputs, key, keyed_inputs = np.split(shares, [order.input_elements, order.input_elements + order.key_elements], 1)
    if order.silent:
        outputs = _Evaluation(circuit, peers, inputs).outputs(order)
        tags = _Evaluation(circuit, peers, keyed_inputs, key).outputs(order)
    else:
        coin = peers.coin()
        check_part(peers, shares, coin)
        if plan.is_packed:
            peers.reseed(coin)
        outputs = _Evaluation(circuit, peers, inputs).outputs(order)
        blocks = field.padded(outputs.residues, order.key_elements).reshape(lanes, -1, order.key_elements)
        (tags,) = peers.multiply([Factors("matmul", blocks, key[:, :, None])])
        keep(field.to_bytes(outputs.residues, tags.residues))
    result = field.to_bytes(*(share.residues for share in check(peers, [outputs, tags])))
    return Finished(result, peers.opened_digest, peers.rounds, peers.sent_bytes)


class _Evaluation:
    """One evaluation of a circuit. A public value serves as its own share.

    With `key`, the circuit must be linear, and every secret value is scaled by the key, which yields the result's tags.
    """

    def __init__(self, circuit: Circuit, peers: Peers, inputs: Residues, key: Residues | None = None) -> None:
        self._circuit, self._peers, self._key = circuit, peers, key
        self._inputs = field.cut(inputs, [given.shape for given in circuit.plan.inputs])
        self._values: dict[int, Residues] = {}

    def outputs(self, order: GateOrder) -> PendingShare:
        for group in order.groups:
            if group.checks_first:
                check(self._peers, [])
            gates = [self._circuit.gates[number] for number in group.gates]
            if group.kind == "products":
                shares = self._peers.multiply([Factors(gate.kind, *self._operands(gate)) for gate in gates])
            elif group.kind == "masked":
                shares = self._open(gates)
            else:
                shares = [PendingShare(self._local(gate)) for gate in gates]
            for number, gate, share in zip(group.gates, gates, shares, strict=True):
                self._values[number] = share.residues.reshape(self._circuit.primes, *gate.shape)
            for number in group.spent:
                del self._values[number]
        return PendingShare(field.joined([self._values[at] for at in self._circuit.outputs]))

    def _operands(self, gate: Gate) -> list[Residues]:
        operands = []
        for at in gate.operands:
            x = self._values[at]
            joins_secret = gate.secret and gate.kind in ("add", "subtract", "concatenate")
            if self._key is not None and joins_secret and not self._circuit.gates[at].secret:
                x = field.times(field.joined([x]), self._key).reshape(x.shape)
            if gate.kind in ("add", "subtract", "multiply"):  # broadcasting would insert axes before the primes' axis
                x = x.reshape(len(x), *[1] * (len(gate.shape) + 1 - x.ndim), *x.shape[1:])
            operands.append(x)
        return operands

    def _local(self, gate: Gate) -> Residues:
        of, lanes = self._operands(gate), self._circuit.primes
        if gate.kind in MOVES:
            return np.stack([moved(gate, [x[lane, ...] for x in of]) for lane in range(lanes)])
        if gate.kind in PRODUCTS:
            return Factors(gate.kind, *of).local()
        match gate.kind:
            case "input":
                return self._inputs[gate.attributes[0]]
            case "constant":
                return field.of_integers(constant_array(self._circuit.plan.constants[gate.attributes[0]]), lanes)
            case "number":
                return field.of_integers(np.array([gate.low], object), lanes)
            case "add" | "subtract":
                return field.combine((1, of[0]), (1 if gate.kind == "add" else -1, of[1]))
            case "sum" | "cumsum":
                return field.total(of[0], gate.attributes[0] + 1, running=gate.kind == "cumsum")
        raise ValueError(f"a party has no gate {gate.kind}")

    def _open(self, gates: list[Gate]) -> list[PendingShare]:
        """Evaluate gates that open something: the range checks, then shifts and signs that need a check, then each
        rank and permutation, and last the gates of the packed engine."""
        shares: dict[int, PendingShare] = {}
        batches = batch_packed(self._circuit, gates)
        packed = set().union(*batches)
        for kinds, evaluate in ((("check_range",), self._check_ranges), (("shift", "negative"), self._masked)):
            if chosen := {at: gate for at, gate in enumerate(gates) if gate.kind in kinds and at not in packed}:
                shares.update(zip(chosen, evaluate([*chosen.values()]), strict=True))
        for at, gate in enumerate(gates):
            if gate.kind == "rank":
                shares[at] = rank(self._peers, self._values[gate.operands[0]], gate.attributes[0])
            elif gate.kind == "permute":
                positions, x = self._operands(gate)
                shares[at] = permute(self._peers, positions, x, is_inverse=bool(gate.attributes[0]))
        if packed:
            shares |= self._packed(gates, batches)
        return [shares[at] for at in range(len(gates))]

    def _packed(self, gates: list[Gate], batches: PackedBatches) -> dict[int, PendingShare]:
        narrow, wide = (partial(shifts.shift, opened_lanes=lanes) for lanes in (1, 2))
        kinds: list[Callable[..., Step[list[Residues]]]] = [narrow, wide, signs.negative]
        steps = []
        for batch, kind in zip(batches, kinds, strict=True):
            if chosen := [gates[at] for at in batch]:
                steps.append(kind(self._peers, chosen, [field.joined(self._operands(gate)) for gate in chosen]))
        results = chain(*self._peers.run(together(*steps)))
        return dict(zip(chain(*batches), map(PendingShare, results), strict=True))

    def _check_ranges(self, gates: list[Gate]) -> list[PendingShare]:
        return check_ranges(self._peers, gates, [self._values[gate.operands[0]] for gate in gates])

    def _masked(self, gates: list[Gate]) -> list[PendingShare]:
        peers, lanes = self._peers, self._circuit.primes
        operands = [PendingShare(self._values[gate.operands[0]]) for gate in gates]
        widths = [max(gate.attributes[0], COMPARED_BITS_MIN) for gate in gates]
        opened = list(zip(gates, peers.open_masked(check(peers, operands), widths), strict=True))
        signs = iter(negative(peers, [value for gate, value in opened if gate.kind == "negative"], lanes))
        return [
            next(signs) if gate.kind == "negative" else shifted(peers, value, gate.attributes[1], lanes)
            for gate, value in opened
        ]

"""What a circuit costs one party. It follows from the plan alone, so all claims of a job agree on it."""

from __future__ import annotations

from typing import NamedTuple

from quorate.mpc.plans.circuit import MASKED, PRODUCTS, Circuit


class PlanCost(NamedTuple):
    rounds: int
    sent_bytes: int
    input_elements: int
    output_elements: int
    memory_bytes: int
    fuel: int


def cost_of(circuit: Circuit) -> PlanCost:
    """An estimate: one round and one element for each product and each opening."""
    gates, width = circuit.gates, 8 * circuit.primes
    talking = [g for g in gates if g.kind in MASKED | PRODUCTS and all(gates[at].secret for at in g.operands)]
    elements = sum(gate.size for gate in gates)
    return PlanCost(
        rounds=len(talking),
        sent_bytes=width * sum(gate.size for gate in talking),
        input_elements=sum(gate.size for gate in gates if gate.kind == "input"),
        output_elements=sum(gates[at].size for at in circuit.outputs),
        memory_bytes=width * elements,
        fuel=width * elements,
    )

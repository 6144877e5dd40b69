"""The process that makes one proof for a provider. It reads a request, writes the response, and exits.

It also exits when its input is closed, so it never outlives its node. The untrusted program is only data here: the
proof system interprets it inside WebAssembly.
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading

import msgspec

from quorate.errors import BadProof, QuorateError, UnsupportedMachine
from quorate.execute import worker_jail
from quorate.execute.parent_channel import ToParent
from quorate.language.assembler import assemble
from quorate.language.host import Call
from quorate.model.claim import ClaimBody
from quorate.model.transaction import ProofFiles
from quorate.model.units import Digest, NodeId
from quorate.verify.proved_claims import ProvedClaim, prove_claim
from quorate.verify.stark.limits import ProverLimits
from quorate.verify.stark.network_system import load_network_system
from quorate.verify.stark.system import ProofSystem, ProofTerms

NICENESS = 10
"""The prover runs at a low priority, so that it does not delay the node's heartbeats."""


class ProofOrder(msgspec.Struct, frozen=True):
    """A request for a proof. `work` has a job's files, its member and the run's claim, or is None for the self-test."""

    verifier: Digest
    memory_bytes: int
    work: tuple[ProofFiles, NodeId, ClaimBody] | None


def answer_to(order: ProofOrder) -> ProvedClaim | str:
    """Return the proved claim, or an error text. A successful self-test returns an empty string."""
    limits = ProverLimits(memory_bytes=order.memory_bytes)
    try:
        system = load_network_system(order.verifier)
        return _self_test(system, limits) if order.work is None else prove_claim(system, *order.work, limits)
    except UnsupportedMachine:
        return "proof_out_of_memory"
    except QuorateError as error:
        return f"{type(error).__name__} {error.field}: {error.message}"[:100]


def _self_test(system: ProofSystem, limits: ProverLimits) -> str:
    program = assemble(".func run() -> 1\nPUSH 6\nPUSH 7\nMUL\nRET")
    proof = system.prove(program, Call("run"), ProofTerms(Digest(bytes(32)), bytes(32)), limits)
    system.verify(program, proof)
    with contextlib.suppress(BadProof):
        other = msgspec.structs.replace(proof.statement, results=(43,))
        system.verify(program, msgspec.structs.replace(proof, statement=other))
        return "a false proof has passed"
    return "" if proof.statement.results == (42,) else "a known run has another result"


def _end_with_node() -> None:
    with contextlib.suppress(ConnectionError):
        os.read(0, 1)
    os.killpg(0, signal.SIGKILL)


def main() -> None:
    os.nice(NICENESS)
    worker_jail.die_first_without_memory()
    node = ToParent(ProofOrder)
    order = node.read()
    threading.Thread(target=_end_with_node, daemon=True).start()
    node.send(answer_to(order))


if __name__ == "__main__":
    main()

"""Run a function once, and give anyone a proof of its result. It needs no network. Beta: not audited.

    import quorate.proofs as qp

    proof = qp.make("score.py", "at_least", {"years": 9, "bar": 700}, hidden={"income": 90000, "debts": 4000})
    print(qp.verify(proof.data, "score.py", qp.Expected(arguments={"years": 9, "bar": 700}, result=1)))

A proof does not show that a hidden input is true. For that, `commit` to the input and have somebody `endorse` it.
docs/guides/evidence/proofs.md is the guide. The code is in `client/proofs/`.
"""

from quorate.client.proofs.endorsements import ProofEndorsement, endorse
from quorate.client.proofs.openings import ProofOpening, commit, read_opening
from quorate.client.proofs.prove import MadeProof, ProofOptions, make
from quorate.client.proofs.verify import Expected, ProofCheck, verify

__all__ = [
    "Expected",
    "MadeProof",
    "ProofCheck",
    "ProofEndorsement",
    "ProofOpening",
    "ProofOptions",
    "commit",
    "endorse",
    "make",
    "read_opening",
    "verify",
]

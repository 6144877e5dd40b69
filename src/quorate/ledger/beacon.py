"""The entropy of a block under validators (docs/adr/0074).

With its vote for a block, each validator shows its share: the one VRF output of its key for that block. The next
proposer must show shares of more than two thirds of the power. Only the first of them count, up to more than a third.
That includes an honest one, so nobody knew the entropy when the escrow was proposed. And it leaves the proposer little
to choose by leaving shares out: three values with four equal validators, instead of five.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from quorate.crypto.digests import digest
from quorate.crypto.vrf import PROOF_BYTES
from quorate.crypto.vrf_proving import prove, proved_output
from quorate.errors import BadSignature
from quorate.ledger.council import Council
from quorate.model.codec import decode, encode
from quorate.model.consensus import Extension
from quorate.model.units import Digest, NodeId
from quorate.model.validators import DrawShares


class VotedBlock(NamedTuple):
    """A block of the engine, and the era whose validators vote for it."""

    network: Digest
    council: Council
    era: int
    height: int
    hash: bytes

    def share(self, seed: bytes) -> bytes:
        return prove(seed, self._alpha())

    def accepts(self, vote: Extension) -> bool:
        return self._output(self.council.account_at(vote.address), vote.data) is not None

    def entry(self, votes: Iterable[Extension]) -> bytes:
        """The entry with all good shares. An engine passes on late votes without a check."""
        proofs = {self.council.account_at(vote.address): vote.data for vote in votes if self.accepts(vote)}
        return encode(DrawShares(tuple(proofs.get(account, b"") for account in self.council.of(self.era).accounts)))

    def entropy(self, entry: bytes) -> bytes:
        """The entropy of the next block. Raises PeerError unless `entry` has enough good shares."""
        validators = self.council.of(self.era)
        shown = zip(validators.accounts, decode(entry, DrawShares).proofs, strict=False)
        outputs = {account: output for account, proof in shown if (output := self._output(account, proof))}
        if not validators.carried_by(outputs):
            raise BadSignature(f"{len(outputs)} good share(s)", field="proofs", limit="over two thirds of the power")
        counted: list[NodeId] = []
        for account in validators.accounts:
            if account in outputs and not validators.vouched_by(counted):
                counted.append(account)
        return digest("block entropy", *(outputs[account] for account in counted))

    def _output(self, account: NodeId | None, proof: bytes) -> bytes | None:
        keys = self.council.keys_of(account) if account else None
        return proved_output(keys.draw, self._alpha(), proof) if keys and len(proof) == PROOF_BYTES else None

    def _alpha(self) -> bytes:
        return digest("draw share", self.network, self.height.to_bytes(8, "big"), self.hash)

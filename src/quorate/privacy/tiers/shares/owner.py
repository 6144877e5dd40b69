"""The client splits the input, seals each part under a key of its own, and gives each key to one place."""

from __future__ import annotations

from collections.abc import Sequence
from hmac import compare_digest
from itertools import combinations

import msgspec
from msgspec.structs import replace

from quorate.crypto.digests import KEY_BYTES, blob_digest
from quorate.crypto.sealing import SALT_BYTES, InputSecret
from quorate.crypto.signing import RandomBytes
from quorate.errors import BadSeal
from quorate.model.codec import decode
from quorate.model.mpc_plan import Plan
from quorate.model.mpc_session import PLACES
from quorate.model.output import Output
from quorate.model.units import DIGEST_BYTES, Digest
from quorate.privacy.tier import Dealing, JobKeys, PlanInputs
from quorate.privacy.tiers.sealed import HiddenInput, SealedOwner
from quorate.privacy.tiers.shares import parts


class SharesOwner(SealedOwner):
    def hide(self, plaintext: bytes, core: Digest, draw: RandomBytes) -> HiddenInput:
        """Each call deals fresh shares, so the shares of two attempts never fit together."""
        secret = InputSecret(draw(KEY_BYTES), draw(SALT_BYTES))
        given = msgspec.msgpack.decode(plaintext, type=PlanInputs)
        dealt = _dealt(given, parts.deal_seed(secret.content_key))
        sealed = (parts.seal_part(secret.content_key, number, part, core) for number, part in enumerate(dealt, 1))
        named, blobs = zip(*sealed, strict=True)
        if given.of_owners:
            blobs = tuple(others + own for others, own in zip(given.of_owners, blobs, strict=True))
            pairs = zip(named, blobs, strict=True)
            named = tuple(replace(part, digest=blob_digest(blob), size_bytes=len(blob)) for part, blob in pairs)
        return HiddenInput(secret, parts.parts_digest(named), blobs, named)

    def secret_for(self, keys: JobKeys, number: int) -> bytes:
        return parts.member_secret(keys.secret.content_key, number)

    def dealing(self, keys: JobKeys, blobs: Sequence[bytes] = ()) -> Dealing:
        key = keys.secret.content_key
        seeds = {pair: parts.pair_seed(key, *pair) for pair in combinations(PLACES, 2)}
        opened = (parts.opened_with(keys.job, at, self.secret_for(keys, at), blob) for at, blob in enumerate(blobs, 1))
        return Dealing(parts.deal_seed(key), seeds, tuple(part.plaintext for part in opened))

    def share_in(self, keys: JobKeys, number: int, output: Output) -> bytes:
        proof, share = output.stdout[:DIGEST_BYTES], output.stdout[DIGEST_BYTES:]
        part_key = self.secret_for(keys, number)[:KEY_BYTES]
        if not compare_digest(proof, parts.share_proof(part_key, output.status, share)):
            raise BadSeal(f"place {number} has not made it", field="result")
        return share


def _dealt(given: PlanInputs, seed: bytes) -> Sequence[bytes]:
    # Every node imports the tiers, and only a client that deals needs numpy.
    import numpy as np

    from quorate.mpc.dealer import deal, deal_key

    plan = decode(given.plan, Plan)
    if given.of_owners:
        return deal_key(plan, seed)
    pairs = zip(given.arrays, plan.inputs, strict=True)
    return deal(plan, [np.frombuffer(data, "<i8").reshape(named.shape) for data, named in pairs], seed)

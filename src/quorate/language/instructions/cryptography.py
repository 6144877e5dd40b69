"""The opcodes HASH VERIFY_SIG VERIFY_VRF. They check all memory ranges before they charge for the length."""

from __future__ import annotations

from collections.abc import Callable

from blake3 import blake3

from quorate.crypto.vrf import verify_vrf
from quorate.crypto.zip215 import verify_zip215
from quorate.language.machine import Machine
from quorate.language.opcodes import BETA_BYTES, DIGEST_BYTES, PROOF_BYTES, PUBLIC_KEY_BYTES, SIGNATURE_BYTES, TABLE, Op


def hash_bytes(m: Machine) -> None:
    """Write the BLAKE3-256 digest of a memory range. The digest may overlap its input."""
    pointer, length, destination = m.pop_many(3)
    m.charge(Op.HASH)
    data, out = m.span(pointer, length), m.span(destination, DIGEST_BYTES)
    m.charge_length(TABLE[Op.HASH].surcharge, length)
    m.memory[out] = blake3(m.memory[data]).digest()
    m.advance()


def verify_signature(m: Machine) -> None:
    """Push whether an Ed25519 signature is valid under ZIP-215. A malformed key or signature gives 0, not a trap."""
    message, length, key, signature = m.pop_many(4)
    m.charge(Op.VERIFY_SIG)
    data, public = m.span(message, length), m.span(key, PUBLIC_KEY_BYTES)
    signed = m.span(signature, SIGNATURE_BYTES)
    m.charge_length(TABLE[Op.VERIFY_SIG].surcharge, length)
    m.push(int(verify_zip215(bytes(m.memory[public]), bytes(m.memory[data]), bytes(m.memory[signed]))))
    m.advance()


def verify_random(m: Machine) -> None:
    """Push whether an ECVRF-EDWARDS25519-SHA512-TAI proof (RFC 9381) is valid, and only then write its output,
    `beta`."""
    alpha, length, key, proof, output = m.pop_many(5)
    m.charge(Op.VERIFY_VRF)
    data, public = m.span(alpha, length), m.span(key, PUBLIC_KEY_BYTES)
    proven, out = m.span(proof, PROOF_BYTES), m.span(output, BETA_BYTES)
    m.charge_length(TABLE[Op.VERIFY_VRF].surcharge, length)
    beta = verify_vrf(bytes(m.memory[public]), bytes(m.memory[data]), bytes(m.memory[proven]))
    if beta is not None:
        m.memory[out] = beta
    m.push(int(beta is not None))
    m.advance()


INSTRUCTIONS: dict[Op, Callable[[Machine], None]] = {
    Op.HASH: hash_bytes,
    Op.VERIFY_SIG: verify_signature,
    Op.VERIFY_VRF: verify_random,
}

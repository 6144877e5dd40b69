"""Reduces all recorded AND gates to one short inner product in the field, which the check of products then tests.

A party's message for a gate is right if a b + c d + e + f is even, where its previous peer knows the bits a, c and e,
and its following peer knows b, d and f. Four times -1 to that power is an inner product <u, v> of four terms, with u
made from the first three bits and v from the others. The sum over all gates reaches its maximum only if all are right.
This follows Boyle, Gilboa, Ishai and Nof (CCS 2019), and Li and others (USENIX Security 2023).

The vectors `u` and `v` have the axes of `BitShares`. Each is known to a pair, and so is a share without any message.
"""

from __future__ import annotations

import numpy as np

from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import field
from quorate.mpc.field import Residues
from quorate.mpc.packed.bits import FOLLOWING, PREVIOUS, slice_bits
from quorate.mpc.plans.schedule import AND_TERMS, FOLD, UNFOLDED_MAX, WORD_BITS
from quorate.mpc.rounds import AndGates, Claim, Peers


def reduce_ands(peers: Peers) -> Claim:
    """Return a claim modulo the first prime that is false if any recorded gate was. This empties the record."""
    gates = _take_gates(peers)
    u, v, z = _fold_bit_positions(peers, gates)
    del gates
    while len(PLACES) * u.shape[1] > UNFOLDED_MAX:
        u, v, z = _fold(peers, u, v, z)
    zeros = np.zeros_like(u[0])
    by_sender = {
        peers.place: (u[PREVIOUS], v[FOLLOWING]),
        peers.following: (u[FOLLOWING], zeros),
        peers.previous: (zeros, v[PREVIOUS]),
    }
    x, y = (np.concatenate([by_sender[sender][side] for sender in PLACES])[None] for side in (0, 1))
    return Claim(x, y, z)


def _take_gates(peers: Peers) -> AndGates:
    """Join the recorded gates. The padding is gates of zeros, which are right."""
    padding = np.zeros((2, -sum(gates.x.shape[1] for gates in peers.unchecked_ands) % WORD_BITS), np.uint64)
    joined = AndGates(*(np.concatenate([*arrays, padding], 1) for arrays in zip(*peers.unchecked_ands, strict=True)))
    peers.unchecked_ands.clear()
    return joined


def _fold_bit_positions(peers: Peers, gates: AndGates) -> tuple[np.ndarray, np.ndarray, Residues]:
    """Shorten the claim by the factor 64, before any bit is expanded to a number of the field.

    Entry (k, l) of the shared matrix is the inner product of all u at bit k of the words with all v at bit l.
    """
    x, y, e, f = gates
    words = x.shape[1]
    scales = [peers.pair_weight(peer) for peer in (peers.following, peers.previous)]
    own = x[PREVIOUS], y[FOLLOWING], y[PREVIOUS], x[FOLLOWING], e[PREVIOUS], f[FOLLOWING]
    odd = np.zeros((WORD_BITS, WORD_BITS), np.uint64)
    field.kernels.count_odd(tuple(map(slice_bits, own)), odd)
    shares = peers.reshare(field.combine((scales[0] * scales[1], odd.reshape(1, -1)))).residues.reshape(odd.shape)
    np.fill_diagonal(shares, 0)  # This is the claim: no gate has an odd sum.
    matrix = field.combine((-2 * AND_TERMS, shares[None]), plus=AND_TERMS * len(PLACES) * words)
    coin = peers.coin()
    a, b = coin.residues(1, WORD_BITS), coin.residues(1, WORD_BITS)
    u, v = np.empty((2, 2, AND_TERMS * words), np.uint64)
    for side, scale in enumerate(scales):
        field.kernels.sum_signs(e[side], x[side], y[side], field.combine((scale, a))[0], False, u[side])
        field.kernels.sum_signs(f[side], y[side], x[side], field.combine((scale, b))[0], True, v[side])
    return u, v, field.bilinear(a, matrix, b)


def _fold(peers: Peers, u: np.ndarray, v: np.ndarray, z: Residues) -> tuple[np.ndarray, np.ndarray, Residues]:
    """Fold as `cheat_detection` does. A party holds both factors only for its own messages, which saves two thirds."""
    u, v = (_cut_into_pieces(vectors) for vectors in (u, v))
    matrix = peers.share_with_trace(field.matmul(u[PREVIOUS, None], v[FOLLOWING, None].swapaxes(1, 2)), z)
    coin = peers.coin()
    a, b = coin.residues(1, FOLD), coin.residues(1, FOLD)
    return _weigh_pieces(a, u), _weigh_pieces(b, v), field.bilinear(a, matrix, b)


def _cut_into_pieces(vectors: np.ndarray) -> np.ndarray:
    return field.padded(vectors, FOLD).reshape(len(vectors), FOLD, -1)


def _weigh_pieces(weights: Residues, vectors: np.ndarray) -> np.ndarray:
    return np.concatenate([field.matmul(weights[:, None], pieces[None])[0] for pieces in vectors])

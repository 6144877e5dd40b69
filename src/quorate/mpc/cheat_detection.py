"""Detects a cheating party by verifying all multiplications at once, and checks the client's input shares.

Random weights combine all products into one inner product claim, <x, y> = z, which is false if any product was. The
claim is *folded*, or shortened by the factor `FOLD`, until it has at most `UNFOLDED_MAX` terms, and is then tested
against a random vector (after Goyal and Song, 2020). Each coin (a jointly drawn random value) turns a false claim into
a true one with a probability of at most 2^-60. A "lane" is the array of residues modulo one of the primes.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from quorate.mpc import field
from quorate.mpc.failures import Abort
from quorate.mpc.field import Residues
from quorate.mpc.packed.and_check import reduce_ands
from quorate.mpc.plans.schedule import BLOCK, FOLD, UNFOLDED_MAX
from quorate.mpc.rounds import CheckedShare, Claim, Factors, Peers, PendingShare
from quorate.mpc.sharing import Noise


def check(peers: Peers, shares: Sequence[PendingShare]) -> list[CheckedShare]:
    """Verify every product and AND gate since the last check, or raise Abort (rule 1 of docs/adr/secret-shares.md).

    If there are no such products, nothing is sent.
    """
    if peers.unchecked_ands:
        _record_as_product(peers, reduce_ands(peers))
    if peers.unchecked:
        claim = _one_claim(peers.unchecked, peers.coin())
        while claim.x.shape[1] > UNFOLDED_MAX:
            claim = _folded(peers, claim)
        if _error(peers, claim).any():
            raise Abort("product")
        peers.has_unchecked_shuffle = False
    return [CheckedShare(share.residues) for share in shares]


def check_part(peers: Peers, part: Residues, coin: Noise) -> None:
    """Raise Abort unless the client's three shares of each value are consistent, that is, points on one line.

    Without this check, a client could make an honest party look like a cheater.
    """
    while part.shape[1] > 1:
        part = field.dots(part, coin.residues(len(part), min(part.shape[1], BLOCK)))
    peers.open(CheckedShare(field.combine((1, part), (1, peers.random(*part.shape)))), "shares")


def _record_as_product(peers: Peers, claim: Claim) -> None:
    """Add a claim modulo the first prime to the products, which every comparison has. Other lanes get zeros."""
    lanes = len(peers.unchecked[0][1])
    x, y, z = (np.concatenate([each, *[np.zeros_like(each)] * (lanes - 1)]) for each in claim)
    peers.unchecked.append((Factors("dot", x[:, None], y[:, None]), z))


def _terms(product: Factors, z: Residues) -> int:
    return int(product.x.shape[2] if product.kind == "matmul" else max(product.x[0].size, z[0].size))


def _one_claim(products: list[tuple[Factors, Residues]], coin: Noise) -> Claim:
    """Combine all products into one claim. This empties `products`, to free each one's memory as early as possible."""
    lanes, length = len(products[0][1]), sum(_terms(*each) for each in products)
    xs, ys = np.empty((2, lanes, length + (-length % FOLD if length > UNFOLDED_MAX else 0)), np.uint64)
    xs[:, length:] = ys[:, length:] = 0
    sums = []
    while products:
        (kind, x, y), z = each = products.pop()
        piece = slice(length - _terms(*each), length)
        length = piece.start
        if kind == "matmul":
            xs[:, piece], ys[:, piece], weighed = _of_matrices(x, y, z, coin)
        elif kind == "sum":
            weights, weighed_x = coin.residues(*z.shape), xs[:, piece].reshape(x.shape)
            for term in range(x.shape[1]):
                field.times(x[:, term], weights, out=weighed_x[:, term])
            ys[:, piece], weighed = field.joined([y]), field.dot(weights, z)
        else:
            x, y = np.broadcast_arrays(x, y)
            weights = coin.residues(lanes, z[0].size)
            field.times(x.reshape(*weights.shape, -1), weights[:, :, None], out=xs[:, piece])
            ys[:, piece], weighed = field.joined([y]), field.dot(weights, field.joined([z]))
        sums.append(weighed)
    return Claim(xs, ys, field.total(field.joined(sums), 1)[:, None])


def _of_matrices(x: Residues, y: Residues, z: Residues, coin: Noise) -> Claim:
    """Reduce the claim x y = z about matrices to <a x, y b> = a z b, for random vectors a and b (Freivalds)."""
    lanes, rows, columns = z.shape
    a, b = coin.residues(lanes, rows), coin.residues(lanes, columns)
    return Claim(field.matmul(a[:, None], x)[:, 0], field.matmul(y, b[:, :, None])[:, :, 0], field.bilinear(a, z, b))


def _folded(peers: Peers, claim: Claim) -> Claim:
    """Shorten a claim: cut x and y into pieces, and share the matrix of their inner products, whose trace is z."""
    lanes = len(claim.x)
    x, y = (field.padded(vector, FOLD).reshape(lanes, FOLD, -1) for vector in (claim.x, claim.y))
    y = y.swapaxes(1, 2)
    return _of_matrices(x, y, peers.share_with_trace(field.matmul(x, y), claim.z), peers.coin())


def _error(peers: Peers, claim: Claim) -> Residues:
    """Open e = t x + r for a coin t, then open and return <e, y> - t z - <r, y>, which is zero if the claim holds.

    Both are safe to reveal even after cheating. r is uniform in the whole field, so e is noise. The second value
    depends only on the coins and on the errors that the cheater chose. After a shuffle, it is blinded first.
    """
    r = peers.random(*claim.x.shape)
    ry = peers.reshare(field.dot(r, claim.y)).residues
    t = peers.coin().residues(len(r), 1)
    e = peers.open(CheckedShare(field.combine((1, field.times(t, claim.x)), (1, r))))
    error = field.combine((1, field.dot(e, claim.y)), (-1, field.times(t, claim.z)), (-1, ry))
    return peers.open(CheckedShare(_blind(peers, error) if peers.has_unchecked_shuffle else error))


def _blind(peers: Peers, error: Residues) -> Residues:
    """Multiply by a secret random number, so that opening the result shows only whether `error` is zero.

    A shuffle moves a cheater's error to a secret row, and the public weight of that row in `error` would identify it.
    """
    blinded = peers.reshare(field.times(error, peers.random(*error.shape))).residues
    peers.confirm_receipt()  # Otherwise a cheater could delay its message, learn the product, and cancel it.
    return blinded

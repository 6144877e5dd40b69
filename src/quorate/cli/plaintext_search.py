"""Searches the files of each party of a private job for pieces of its plaintext.

A piece is any eight consecutive bytes of the input or the result. Pieces that also occur in the program do not count,
since the program may be public.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from quorate.model.assignment import Assignment
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import decode
from quorate.model.units import NodeId
from quorate.node.deployment.control import node_ids

WINDOW_BYTES = 8  # the length of the pieces of a secret that are searched for


@dataclass(frozen=True)
class Onlooker:
    """The search result for one party: `found` of its `searched` files contain a piece of the plaintext.
    `was_given_key` is true if the receipt shows that the party received the input's key."""

    party: str
    was_given_key: bool
    searched: int
    found: int


def onlookers(home: Path, receipt: Receipt, pieces: frozenset[bytes]) -> list[Onlooker]:
    """Search the files of every party of the local network under `home`, and return a result for each party."""
    members = {member.hex() for member in executors(receipt)}
    drawn = {name for name, node in node_ids(home).items() if node in members}
    providers = sorted(home.glob("provider-*"), key=lambda path: int(path.name.rpartition("-")[2]))
    folders = (home / "client", home / "node", home / "sequencer", *providers)
    return [Onlooker(folder.name, folder.name in drawn, *search(folder, pieces)) for folder in folders]


def executors(receipt: Receipt) -> set[NodeId]:
    """Return the members that were given the input's key."""
    given = [decode(signed.body, Assignment) for past in receipt.rounds for signed in past.assignments]
    return {order.member for order in given}


def windows(secrets: Iterable[bytes], public: Iterable[bytes]) -> frozenset[bytes]:
    """Return all eight-byte pieces of `secrets` that do not occur in `public`."""
    pieces = {
        secret[start : start + WINDOW_BYTES] for secret in secrets for start in range(len(secret) - WINDOW_BYTES + 1)
    }
    known = tuple(public)
    return frozenset(piece for piece in pieces if not any(piece in data for data in known))


def search(folder: Path, pieces: frozenset[bytes]) -> tuple[int, int]:
    """Return the number of files below `folder`, and how many of them contain one of the pieces."""
    searched = found = 0
    for path in sorted(folder.rglob("*")):
        if path.is_file() and not path.is_symlink():
            data = path.read_bytes()
            searched += 1
            found += any(piece in data for piece in pieces)
    return searched, found

"""The first keys of members and their users. They stay on disk, because a node hears from few of a large network."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache

from quorate.model.identity import KeyBundle
from quorate.model.network_membership import Joined
from quorate.model.units import NodeId
from quorate.node.loop_turn import Turn

LOADED_MAX = 2_048
"""More than the providers that a requester's node follows."""


class AdmittedKeys(Mapping[NodeId, KeyBundle]):
    """`saved` reads the admission that has this number among the changes of members."""

    def __init__(self, saved: Callable[[int], Joined]) -> None:
        self._saved = lru_cache(LOADED_MAX)(saved)
        self._numbers: dict[NodeId, int] = {}
        self._unsaved: dict[int, Joined] = {}

    def add(self, account: NodeId, number: int, turn: Turn) -> None:
        turn.put(self._numbers, account, number)

    def hold_until_saved(self, admission: Joined, turn: Turn) -> None:
        def forget() -> None:
            self._unsaved.pop(admission.number, None)

        turn.put(self._unsaved, admission.number, admission)
        turn.after.append(forget)

    def __getitem__(self, account: NodeId) -> KeyBundle:
        number = self._numbers[account]
        admission = self._unsaved.get(number) or self._saved(number)
        return admission.user if admission.user and account != admission.account else admission.bundle

    def __contains__(self, account: object) -> bool:
        return account in self._numbers

    def __iter__(self) -> Iterator[NodeId]:
        return iter(self._numbers)

    def __len__(self) -> int:
        return len(self._numbers)

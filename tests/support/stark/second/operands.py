"""The paragraph "Operands" of stark-machine.md."""

from __future__ import annotations

from itertools import count

from tests.support.stark.second.steps import Constant, Step, T


class Operands(list[int | Constant]):
    """The stack of one block. `steps` are flushed, and `pending` are not."""

    def __init__(self, first_home: int, height: int) -> None:
        super().__init__(range(first_home, first_home + height))
        self.first_home = first_home
        self.steps: list[Step] = []
        self.pending: list[Step] = []

    def is_private(self, place: int) -> bool:
        return isinstance(self[place], int) and self[place] >= self.first_home and self.count(self[place]) == 1

    def _move(self, place: int, slot: int) -> None:
        self.pending.append(Step(slot, "=", self[place]))
        self[place] = slot

    def _copy(self, place: int) -> None:
        home = self.first_home + place % len(self)
        self._move(place, home if home not in self else next(at for at in count(self.first_home) if at not in self))

    def _replace(self, old: int, new: int) -> None:
        self[:] = [new if one == old else one for one in self]

    def own(self, place: int) -> int:
        if not self.is_private(place):
            self._copy(place)
        return self[place]

    def list_away(self, size: int) -> list[int]:
        return [place for place in range(size) if self[place] != self.first_home + place]

    def settle(self, size: int) -> None:
        while away := self.list_away(size):
            if free := [place for place in away if self.first_home + place not in self]:
                self._move(free[0], self.first_home + free[0])
            else:
                self.pending.append(Step(T, "=", self.first_home + away[0]))
                self._replace(self.first_home + away[0], T)

    def flush(self, *more: Step) -> None:
        self.steps += [*self.pending, *more]
        self.pending = []

    def finish(self, *more: Step) -> None:
        self.settle(len(self))
        self.flush(*more)

    def store(self, local: int) -> None:
        if self[-1] == local:
            return
        while local in self:
            self._copy(self.index(local))
        top, steps = self[-1], self.pending
        moves = [at for at in range(len(steps))[-16:] if (steps[at].a, steps[at].verb) == (top, "=")]
        if not moves or top < self.first_home or any(local in (one.a, one.b) for one in steps[moves[-1] + 1 :]):
            steps.append(Step(local, "=", top))
            return
        for at in range(moves[-1], len(steps)):
            a, b = (local if one == top else one for one in (steps[at].a, steps[at].b))
            steps[at] = steps[at]._replace(a=a, b=b)
        self._replace(top, local)
        if steps[moves[-1]].b == local:
            del steps[moves[-1]]

"""The two wordings of a sentence: the frozen one that is stored and compared, and the one that people are shown."""

from quorate.model.frozen_sentences import OF_DIALS, SENTENCES

REWORDED: dict[str, str] = {}
"""Better words for entries of `SENTENCES`, with the same places. No verdict depends on them."""


class Wording(dict[str, str]):
    """Sentences by their names. A tier, kind, method or root that has no entry speaks in its own words."""

    def say(self, name: str, /, **places: object) -> str:
        return self[name].format(**places)

    def lines(self, name: str, own: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(self[name].splitlines()) if name in self else own


CARRIED = Wording(SENTENCES | OF_DIALS)
SHOWN = Wording(SENTENCES | REWORDED)

"""Makes one record of what all processes of a native run have appended to the journal.

Providers vote on the record. So it is sorted, and has no name of a temporary file.
"""

import os

from . import FOLDER, JOURNAL, lookups, record, working_folder

_OF_SHIM = {"R": "read", "S": "stat", "W": "write", "M": "mkdir"}
"""The shim appends these kinds and `L` for what libraries in C do, with absolute paths."""


def replay(patterns: "list[str]") -> None:
    with open(JOURNAL, "rb") as file:
        words = os.fsdecode(file.read()).split("\0")[:-1]
    for name, text in zip(words[::2], words[1::2], strict=False):
        if name in lookups.STEPS:
            lookups.STEPS[name](text)
        elif name in _OF_SHIM or name == "L":
            _replay_shim(name, lookups.placed(text), patterns)
        else:
            record.setdefault(name, {})[text] = True
    _tidy()


def _replay_shim(kind: str, place: str, patterns: "list[str]") -> None:
    if not place or lookups.is_of_system(place):
        return
    if kind == "L":
        everything = lookups.escaped(_whole(place)) + "/*"
        record.setdefault("scanned", {})[lookups.placed(everything)] = True
        for pattern in _patterns_in(_whole(place), patterns) or [everything]:
            record.setdefault("listed", {})[lookups.placed(pattern)] = True
    elif kind in "RS" and "*" in place:  # a library tries a pattern as a name first
        record.setdefault("listed", {})[place] = True
    else:
        lookups.STEPS[_OF_SHIM[kind]](place)


def _patterns_in(folder: str, patterns: "list[str]") -> "list[str]":
    """A library lists a whole folder to match a pattern. The script may have others that no text shows, so all
    files there with the same suffix count as needed. The client only names the rest."""
    found = []
    for pattern in patterns:
        whole = os.path.normpath(os.path.join(FOLDER, pattern))
        top = os.path.dirname(whole.partition("*")[0])
        is_deep = top != os.path.dirname(whole)
        if folder == top or (is_deep and folder.startswith(top + "/")):
            found += [whole, f"{lookups.escaped(folder)}/*{os.path.splitext(whole)[1]}"]
    return found


def _tidy() -> None:
    temporary = working_folder.temporary
    temporary.update(map(_whole, record.pop("temporary", ())))
    for name in ("missing", "listed", "scanned", "globbed", "modules"):
        record[name] = sorted(place for place in record.get(name, ()) if not working_folder.is_temporary(_whole(place)))
    record["listed"] += {lookups.beside(place) for place in record["missing"][lookups.PATHS_MAX :]}
    record["removed"] = [place for place in record.get("removed", ()) if _whole(place) in working_folder.arrived]
    record["copied"] = [place for place in record.get("copied", ()) if os.path.exists(_whole(place))]
    for name in sorted(record):
        record[name] = sorted(record.pop(name))[: lookups.PATHS_MAX]


def _whole(place: str) -> str:
    return os.path.normpath(os.path.join(FOLDER, place.lstrip("/")))

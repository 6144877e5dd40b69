"""The patterns with which a job names the files that its members vote on (docs/spec/named-votes.md).

Members must agree on what matches, so the rules never change, and use neither the locale nor the file system.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from quorate.errors import InvalidField

NAMED_VOTE_PROTOCOL = 14
PATTERNS_MAX = 64
PATTERN_CHARACTERS_MAX = 4096
"""The most characters of all patterns together. It bounds the work for each character of a path."""
RESERVED_CHARACTERS = "[]{}\\\0"
"""Shells give these a meaning. A pattern that took them literally would match nothing, and the job would be paid."""


def require_patterns(patterns: Sequence[str]) -> None:
    """Raise InvalidField unless the patterns are valid."""
    if len(patterns) > PATTERNS_MAX or sum(map(len, patterns)) > PATTERN_CHARACTERS_MAX:
        raise InvalidField(
            "the patterns are too many or too long",
            field="vote_on",
            limit=f"{PATTERNS_MAX} patterns with {PATTERN_CHARACTERS_MAX:,} characters in all",
            fix="name a directory, or use *",
        )
    for pattern in patterns:
        names = pattern.split("/")
        if "" in names or "." in names:
            problem = "is not a relative path"
            fix = "name the files as seen from the program's working directory, such as out/*.csv"
        elif any(character in RESERVED_CHARACTERS or "\ud800" <= character <= "\udfff" for character in pattern):
            problem = "has a bracket, a brace, a backslash or an invalid character"
            fix = "write one pattern for each alternative, and ? in place of such a character"
        elif any("**" in name and name != "**" for name in names):
            problem = "has ** inside a name"
            fix = "use * within a name, and **/ for any number of directories"
        else:
            continue
        raise InvalidField(f"the pattern {pattern[:80]!r} {problem}", field="vote_on", fix=fix)


class VotePatterns:
    """Matches paths against valid patterns, in one step for each character of a path.

    This is the shift-and algorithm. Each position in a pattern has one bit, which is set while the part of the pattern
    before it matches what has been read. So no pattern can cause backtracking, and take up a provider's time.
    """

    def __init__(self, patterns: Sequence[str]) -> None:
        self._starts = 0
        self._after: dict[str, int] = defaultdict(int)  # the positions that follow each character of the patterns
        self._stars = 0
        self._double_stars = 0
        self._ends: dict[str, int] = {}
        position = 1
        for pattern in dict.fromkeys(patterns):
            self._starts |= position
            position = self._add_pattern(pattern, position)
            self._ends[pattern] = position
            position <<= 1
        self._any_end = sum(self._ends.values())

    def _add_pattern(self, pattern: str, position: int) -> int:
        """Add a pattern that begins at the bit `position`, and return the bit of its end."""
        *folders, last = pattern.split("/")
        for name in (*folders, "*" if last == "**" else last):
            if name == "**":
                self._double_stars |= position
                continue
            for character in name + "/":
                if character == "*":
                    self._stars |= position
                else:
                    position <<= 1
                    self._after[character] |= position
        return position

    def list_matching(self, path: str) -> list[str]:
        """Return the patterns that match the path, or one of the directories above it."""
        active = self._starts
        skipping = 0  # once a `**` is reached, the pattern may continue at every later name
        reached = 0
        any_character = self._after.get("?", 0)
        for name in path.split("/"):
            skipping |= active & self._double_stars
            active |= skipping
            for character in name if active else "":
                allowed = self._after.get(character, 0) | any_character
                active = ((active << 1) & allowed) | (active & self._stars)
            active = (active << 1) & self._after["/"]
            reached |= active & self._any_end
        return [pattern for pattern, end in self._ends.items() if reached & end] if reached else []

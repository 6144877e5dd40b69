"""Moderation with a secret word list: `python moderation.py MESSAGES WORDS` counts the listed words in each line.

Each word becomes a number of 48 bits. The operators compare each word of each message with each word of the list, so
this suits thousands of pairs, not millions. One operator sees how many there are. Any two together could read them.
"""

import hashlib
import re
import sys
from pathlib import Path

import quorate.shares as qs

NUMBERS = (0, 2**48)


@qs.program
def listed_words(messages, words):
    return qs.sum(messages[:, :, None] == words, axis=(1, 2))


def numbers(text):
    """No word is 0, so 0 can fill short messages."""
    words = re.findall(r"\w+", text.casefold())
    return [1 + int.from_bytes(hashlib.sha256(word.encode()).digest()[:6]) for word in words]


if __name__ == "__main__":
    lines = Path(sys.argv[1]).read_text().splitlines()
    words = sorted(set(numbers(Path(sys.argv[2]).read_text())))
    rows = [numbers(line) for line in lines]
    width = max(map(len, rows))
    messages = [row + [0] * (width - len(row)) for row in rows]
    print(f"{len(rows)} messages of up to {width} words, {len(words)} listed words")
    counts = listed_words.run(qs.secret(messages, range=NUMBERS), qs.secret(words, range=NUMBERS))
    for count, line in zip(counts, lines, strict=True):
        print("held" if count else "fine", count, line)

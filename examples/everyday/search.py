"""Finds the text files that fit some words best, by the ranking BM25.

quorate run search.py quiet harbour              # over 300 notes that it makes up
quorate run search.py quiet harbour --dir notes  # over your .txt and .md files
"""

import math
import random
import re
import sys
from collections import Counter
from pathlib import Path

WORDS = "the a ship rain market letter bridge winter garden engine lantern quiet harbour"


def made_up():
    draw, words = random.Random(1), WORDS.split()
    often = [1 / rank**2 for rank in range(1, len(words) + 1)]
    return {f"note-{number}": " ".join(draw.choices(words, often, k=draw.randint(20, 80))) for number in range(300)}


paths = sorted(path for path in Path("notes").rglob("*") if path.suffix in (".txt", ".md"))
texts = {str(path): path.read_text(errors="replace") for path in paths} or made_up()
counts = {name: Counter(re.findall(r"\w+", text.casefold())) for name, text in texts.items()}
usual_length = sum(count.total() for count in counts.values()) / len(counts)

scores = Counter()
for word in map(str.casefold, sys.argv[1:] or ["harbour"]):
    hits = {name: count for name, count in counts.items() if word in count}
    rarity = math.log(1 + (len(counts) - len(hits) + 0.5) / (len(hits) + 0.5))
    for name, count in hits.items():
        scores[name] += rarity * 2.2 * count[word] / (count[word] + 0.3 + 0.9 * count.total() / usual_length)
for name, score in scores.most_common(5):
    print(f"{score:.3f} {name}")

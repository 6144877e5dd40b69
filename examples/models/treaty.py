"""Finds the obligations in a treaty, and who has them. It is rules and a linear model, not a language model.

Rules cut the text into sentences, and find the modal verb and the party before it. A logistic regression over words
then says whether the sentence binds somebody: "shall notify" does, and "shall enter into force" does not.

It learns from `treaty_sentences.json`. Those sentences are invented, in the style of treaties, and labelled by hand.
The F1 score comes from the part `held_out`, which it never learns from. One author wrote both parts, so expect less on
real treaties.
"""

import json
import math
import re
import sys

MODAL = re.compile(
    r"\b(shall|must|undertakes?|agrees? to|commits?|(?:is|are) (?:required|obliged|bound)|may|should|can|will)\b", re.I
)
PARTY = re.compile(
    r"\b(part(?:y|ies)|states?|members?|governments?|commission|secretariat|authority|operators?|depositary)\b", re.I
)
BINDING = ("shall", "must", "undertake", "agree", "commit", "is ", "are ")


def features(sentence):
    modal = MODAL.search(sentence)
    if not modal:
        return ["bias", "no modal"]
    before, after = sentence[: modal.start()], re.findall("[a-z]+", sentence[modal.end() :].lower())
    mood = "binding" if modal[0].lower().startswith(BINDING) else "soft"
    return [
        "bias",
        mood,
        f"{mood}, party: {bool(PARTY.search(before))}",
        *(f"before: {word}" for word in re.findall("[a-z]+", before.lower())[-3:]),
        *(f"after: {word}" for word in after[:3]),
    ]


def chance(weights, found):
    return 1 / (1 + math.exp(-math.fsum(weights.get(feature, 0) for feature in found)))


def learn(labelled):
    weights, examples = {}, [(features(sentence), label) for label, sentence in labelled]
    for _ in range(60):
        for found, label in examples:
            miss = label - chance(weights, found)
            for feature in found:
                weights[feature] = 0.999 * weights.get(feature, 0) + 0.1 * miss
    return weights


def f1(guesses, labels):
    hits = sum(guess and label for guess, label in zip(guesses, labels, strict=True))
    return round(2 * hits / (sum(guesses) + sum(labels)), 2)


def trained():
    """The weights, their F1, and the F1 of a search for the word "shall"."""
    with open("treaty_sentences.json") as file:
        sentences = json.load(file)
    weights, (labels, texts) = learn(sentences["training"]), zip(*sentences["held_out"], strict=True)
    guesses = [chance(weights, features(text)) > 0.5 for text in texts]
    return weights, f1(guesses, labels), f1(["shall" in text for text in texts], labels)


def run(text):
    (weights, score, _), obligations = trained(), []
    for sentence in re.split(r"(?<=[.;])\s+", " ".join(text.split())):
        if (modal := MODAL.search(sentence)) and chance(weights, features(sentence)) > 0.5:
            who = sentence[: modal.start()].rpartition(",")[2].strip()
            obligations.append({"who": who, "what": sentence[modal.start() :].rstrip(".;")})
    return {"obligations": obligations, "f1_held_out": score}


def check():
    _, score, plain = trained()
    return {"f1_held_out": score, "f1_of_the_word_shall": plain, "passed": score >= 0.75 and score > plain}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("treaty.json") as file:
        print(json.dumps(run(**json.load(file))))

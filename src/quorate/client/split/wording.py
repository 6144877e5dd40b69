"""Messages about a split model, of which a provider runs only the middle layers. A test attack tries to recover the
input from what the provider gets. No message may call the input private because that test recovered little."""

from __future__ import annotations

from quorate.client.models.split_files import BUDGET_MILLI
from quorate.execute.models.split.worker_messages import Recovery
from quorate.model.job_parts.model_split import RECOVERED_PERCENT_MAX, WEAK_EPSILON_MILLI, SplitTerms, epsilon_text

WORDS_OF = {True: "the words", False: "the input's variance"}  # what the attack recovers, by whether the input is text


def found_line(found: Recovery, what: str = "the input") -> str:
    if not found.samples:
        return "the attack is too weak to test this cut, so the input counts as readable"
    if found.percent > RECOVERED_PERCENT_MAX:
        return f"a provider could recover {found.percent} % of {what}"
    return f"one linear attack recovered {found.percent} % of {what}; a better one may recover more"


def cut_line(terms: SplitTerms) -> str:
    found = found_line(Recovery(terms.recovered_percent, terms.samples))
    return f"after layers {terms.first} and {terms.second} of {terms.layers}; {found}"


def epsilon_words(milli: int) -> str:
    return f"epsilon {epsilon_text(milli)}{' (weak)' if milli > WEAK_EPSILON_MILLI else ''}"


def privacy_line(terms: SplitTerms, left_milli: int) -> str:
    left = f"{epsilon_text(left_milli)} of {epsilon_text(BUDGET_MILLI)} left for this model"
    return f"{epsilon_words(terms.epsilon_milli)}, {left}; delta {terms.delta_ppb / 10**9:.5f}"

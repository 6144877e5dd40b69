"""Asks the conditions of a clause, and words their answers. Agent, witness and auditor all ask here."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from quorate.errors import BadEvent, BadText
from quorate.model.contracts.contract_call import CallOutcome
from quorate.model.serialization.codec import decode
from quorate.products.clauses.rules.clause import Clause, Step
from quorate.products.clauses.rules.events import Event
from quorate.products.clauses.rules.payment_keys import payment_key
from quorate.texts.cel import Condition, Edition, Fault, tokens_of
from quorate.texts.cel_values import spelled_number
from quorate.texts.strict_parsers import json_bytes, read_json

OUTPUT_BYTES_MAX = 65_536
"""A larger output can feed a step, but no condition."""
_PATH, _NUMBER, _SIGN = r"(?:event|output|steps)(?:\.\w+)+", r"-?\d+(?:\.\d+)?", r"[<>]=?|[=!]="
_COMPARED = re.compile(
    rf"(?<![\w.*/%+-])(?:({_PATH})({_SIGN})({_NUMBER})|({_NUMBER})({_SIGN})({_PATH}))(?![\w.(\[*/%+-])"
)
_MIRRORED = {"<": ">", "<=": ">=", ">": "<", ">=": "<=", "==": "==", "!=": "!="}
_WORDS = {">": "over", ">=": "at least", "<": "under", "<=": "at most", "==": "equal to", "!=": "other than"}
_NEGATIVE = "the amount is negative"
_MISSING = Fault("is missing")
Outputs = Mapping[str, Any]
"""What `step_output` has made of the verified steps, by their names."""


class _Comparison(NamedTuple):
    path: str
    sign: str
    number: str


def output_of(content: bytes, edition: Edition = 1) -> Any:
    """An output as conditions see it. None if it is no strict JSON, so that reading a field of it is a fault."""
    try:
        output = read_json(content, "output", BadText, OUTPUT_BYTES_MAX)
    except BadText:
        return None
    return output if edition == 1 else json.loads(content, parse_float=spelled_number)


def step_output(step: Step, content: bytes) -> Any:
    """That of a proved step has `results`, and the first of them as `result`."""
    if step.kind != "proved":
        return output_of(content, step.edition)
    results = list(decode(content, CallOutcome).results)
    return {"results": results} | ({"result": results[0]} if results else {})


def is_met(clause: Clause, event: Event) -> bool:
    """Raises BadEvent if the condition has no answer. A missing reading is never over the threshold, nor under it."""
    answer = _answer(clause.on.when, {"event": _fields(event, clause.edition)})
    if isinstance(answer, Fault):
        raise BadEvent(answer.reason, field="data", fix=f"send the fields that the condition of {clause.id} reads")
    if answer:
        payment_key(clause.steps[-1], event)  # an event without its key is refused before it starts a case
    return answer


def goes_on(step: Step, event: Event, outputs: Outputs) -> bool | Fault:
    """`outputs` has that of `step` too."""
    return _answer(step.go_on, {**_facts(step, event, outputs), "output": outputs.get(step.name)})


def amount_of(step: Step, event: Event, outputs: Outputs) -> int | Fault:
    """In micro-credits, and no more than `at_most`. Nothing is owed if it is 0."""
    amount = step.amount.number(_facts(step, event, outputs)) if step.amount else Fault("is no payment")
    if isinstance(amount, Fault):
        return amount
    return Fault(_NEGATIVE) if amount < 0 else min(amount, step.amount_micro_max or amount)


def amount_fault_words(fault: Fault, *, is_private: bool) -> str:
    """The words of a fault may quote a private output, and the log is public. So only its kind is told then."""
    if fault.reason == _NEGATIVE:
        return "amount is negative"
    if fault.reason.startswith(not_whole := "the result is no whole number"):
        return "amount is not an integer" + ("" if is_private else fault.reason.removeprefix(not_whole))
    return "`amount` cannot be evaluated" + (
        "; `quorate clause check --try` says why" if is_private else f": {fault.reason}"
    )


def arguments_of(step: Step, event: Event, outputs: Outputs) -> tuple[int | str | bytes, ...] | Fault:
    """The arguments of a contract call, or of a proved step."""
    values = tuple(each.value(_facts(step, event, outputs)) for each in step.values)
    for value in values:
        if not isinstance(value, int | str | bytes | bytearray):
            return value if isinstance(value, Fault) else Fault("an argument is not an integer, a string or bytes")
    return tuple(bytes(value) if isinstance(value, bytearray) else value for value in values)


def event_input(source: str, event: Event) -> bytes:
    """The bytes of an input that comes from `event` or `event.data`."""
    return event.payload if source == "event" else json_bytes(event.data)


def reading_words(clause: Clause, event: Event) -> str:
    """Such as "143 mm in 24 h". The clause's `show` gives the words."""
    return _filled(clause.show, event.data) if clause.show else _listed(event.data)


def answer_words(clause: Clause, event: Event, *, met: bool) -> str:
    """Such as "143 mm in 24 h, over 120"."""
    when, reading = clause.on.when, reading_words(clause, event)
    if when is None:
        return reading
    if _COMPARED.fullmatch(_bare(when)):
        one = next(_comparisons(when))
        return f"{reading}, {'' if met else 'not '}{_WORDS[one.sign]} {one.number}"
    return f"{reading}, condition {'met' if met else 'not met'}"


def output_words(step: Step, output: Any) -> str:
    """Such as "depth 0.9 m". The step's `show` gives the words."""
    if not isinstance(output, Mapping):
        return "" if output is None else _word(output)
    return _filled(step.show, output) if step.show else _listed(output)


def _fields(event: Event, edition: Edition) -> Any:
    return event.fields if edition == 1 else json.loads(event.payload, parse_float=spelled_number)


def _facts(step: Step, event: Event, outputs: Outputs) -> dict[str, Any]:
    return {"event": _fields(event, step.edition), "steps": outputs}


def _answer(condition: Condition | None, facts: Mapping[str, Any]) -> bool | Fault:
    """CEL finds "143" != 0 true, and hides a fault beside `|| true`. So what is compared with a number must be one,
    unless the condition itself asks with `has` whether it is there."""
    if condition is None:
        return True
    if condition.tree is None:
        return _answer_in_edition_1(condition, facts)
    flaw = next(filter(None, (field.flaw(facts) for field in condition.number_fields)), "")
    return Fault(flaw[:200]) if flaw else condition.answer(facts)


def _answer_in_edition_1(condition: Condition, facts: Mapping[str, Any]) -> bool | Fault:
    """It sees only comparisons of the form `a.b > 1`. Signed clauses rest on exactly that."""
    for path, _, _ in _comparisons(condition):
        value = _at(facts, path)
        if value is _MISSING and "has(" in _bare(condition) and _is_guarded(path, condition):
            continue
        if type(value) not in (int, float):
            return Fault(f"{path} {'is missing' if value is _MISSING else 'is no number'}")
    return condition.answer(facts)


def _is_guarded(path: str, condition: Condition) -> bool:
    return any(f"{path}.".startswith(f"{asked}.") for asked in re.findall(r"has\(([\w.]+)\)", _bare(condition)))


def _bare(condition: Condition) -> str:
    """The text without spaces, comments and the content of strings."""
    return "".join('""' if token[-1] in "'\"" else token for token in tokens_of(condition.text))


def _comparisons(condition: Condition) -> Iterator[_Comparison]:
    for found in _COMPARED.finditer(_bare(condition)):
        yield _Comparison(*found.group(1, 2, 3)) if found[1] else _Comparison(found[6], _MIRRORED[found[5]], found[4])


def _at(value: Any, path: str) -> Any:
    for key in path.split("."):
        value = value.get(key, _MISSING) if isinstance(value, Mapping) else _MISSING
    return value


def _word(value: Any) -> str:
    """Safe for a terminal: the value comes from a sender or a program."""
    text = f"{value:,}" if type(value) in (int, float) else value if isinstance(value, str) else "?"
    text = str(value).lower() if isinstance(value, bool) else text
    return "".join(character if character.isprintable() else "?" for character in text[:60])


def _filled(words: str, values: Mapping[str, Any]) -> str:
    return _word(re.sub(r"\{([\w.]+)\}", lambda found: _word(_at(values, found[1])), words))


def _listed(values: Mapping[str, Any]) -> str:
    plain = [key for key in sorted(values) if isinstance(values[key], int | float | str)]
    return ", ".join(f"{_word(key)} {_word(values[key])}" for key in plain[:3])

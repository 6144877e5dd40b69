"""Evaluates a clause's conditions and formats the results. Agents, witnesses and auditors all use this module."""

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
"""A larger output can be the input of a step, but conditions cannot read it."""
_PATH, _NUMBER, _SIGN = r"(?:event|output|steps)(?:\.\w+)+", r"-?\d+(?:\.\d+)?", r"[<>]=?|[=!]="
_COMPARED = re.compile(
    rf"(?<![\w.*/%+-])(?:({_PATH})({_SIGN})({_NUMBER})|({_NUMBER})({_SIGN})({_PATH}))(?![\w.(\[*/%+-])"
)
_MIRRORED = {"<": ">", "<=": ">=", ">": "<", ">=": "<=", "==": "==", "!=": "!="}
_WORDS = {">": "over", ">=": "at least", "<": "under", "<=": "at most", "==": "equal to", "!=": "other than"}
_NEGATIVE = "the amount is negative"
_MISSING = Fault("is missing")
Outputs = Mapping[str, Any]
"""The outputs of the verified steps, as parsed by `step_output`, by step name."""


class _Comparison(NamedTuple):
    path: str
    sign: str  # the comparison operator
    number: str


def output_of(content: bytes, edition: Edition = 1) -> Any:
    """Parse an output for use in conditions. Return None unless it is strict JSON, so that reading a field fails."""
    try:
        output = read_json(content, "output", BadText, OUTPUT_BYTES_MAX)
    except BadText:
        return None
    return output if edition == 1 else json.loads(content, parse_float=spelled_number)


def step_output(step: Step, content: bytes) -> Any:
    """Parse a step's output. A proved step gives a dict with `results`, and the first of them as `result`."""
    if step.kind != "proved":
        return output_of(content, step.edition)
    results = list(decode(content, CallOutcome).results)
    return {"results": results} | ({"result": results[0]} if results else {})


def is_met(clause: Clause, event: Event) -> bool:
    """Return whether the event meets the trigger's condition. Raise BadEvent if, for example, a field is missing."""
    answer = _evaluate(clause.on.when, {"event": _fields(event, clause.edition)})
    if isinstance(answer, Fault):
        raise BadEvent(answer.reason, field="data", fix=f"send the fields that the condition of {clause.id} reads")
    if answer:
        payment_key(clause.steps[-1], event)  # rejects an event without the fields that identify a payment
    return answer


def goes_on(step: Step, event: Event, outputs: Outputs) -> bool | Fault:
    """Evaluate `go_on`, the step's condition for continuing. `outputs` must include the output of `step` itself."""
    return _evaluate(step.go_on, {**_facts(step, event, outputs), "output": outputs.get(step.name)})


def amount_of(step: Step, event: Event, outputs: Outputs) -> int | Fault:
    """Return the amount to pay in micro-credits, capped by the clause's `at_most`. 0 means that nothing is owed."""
    amount = step.amount.number(_facts(step, event, outputs)) if step.amount else Fault("is no payment")
    if isinstance(amount, Fault):
        return amount
    return Fault(_NEGATIVE) if amount < 0 else min(amount, step.amount_micro_max or amount)


def describe_amount_error(error: Fault, *, is_private: bool) -> str:
    """Describe a failed `amount` for the public log. Omit the details if they could quote a private output."""
    if error.reason == _NEGATIVE:
        return "amount is negative"
    if error.reason.startswith(not_whole := "the result is no whole number"):
        return "amount is not an integer" + ("" if is_private else error.reason.removeprefix(not_whole))
    return "`amount` cannot be evaluated" + (
        "; `quorate clause check --try` says why" if is_private else f": {error.reason}"
    )


def arguments_of(step: Step, event: Event, outputs: Outputs) -> tuple[int | str | bytes, ...] | Fault:
    """Evaluate the arguments of a contract call or of a proved step."""
    values = tuple(each.value(_facts(step, event, outputs)) for each in step.values)
    for value in values:
        if not isinstance(value, int | str | bytes | bytearray):
            return value if isinstance(value, Fault) else Fault("an argument is not an integer, a string or bytes")
    return tuple(bytes(value) if isinstance(value, bytearray) else value for value in values)


def event_input(source: str, event: Event) -> bytes:
    """Return the bytes of an input whose source is `event` or `event.data`."""
    return event.payload if source == "event" else json_bytes(event.data)


def reading_words(clause: Clause, event: Event) -> str:
    """Format the event's data with the clause's `show` template, such as "143 mm in 24 h"."""
    return _fill_template(clause.show, event.data) if clause.show else _list_fields(event.data)


def answer_words(clause: Clause, event: Event, *, met: bool) -> str:
    """Format the event's data with the result of the condition, such as "143 mm in 24 h, over 120"."""
    when, reading = clause.on.when, reading_words(clause, event)
    if when is None:
        return reading
    if _COMPARED.fullmatch(_bare(when)):
        one = next(_comparisons(when))
        return f"{reading}, {'' if met else 'not '}{_WORDS[one.sign]} {one.number}"
    return f"{reading}, condition {'met' if met else 'not met'}"


def output_words(step: Step, output: Any) -> str:
    """Format an output with the step's `show` template, such as "depth 0.9 m"."""
    if not isinstance(output, Mapping):
        return "" if output is None else _format_value(output)
    return _fill_template(step.show, output) if step.show else _list_fields(output)


def _fields(event: Event, edition: Edition) -> Any:
    return event.fields if edition == 1 else json.loads(event.payload, parse_float=spelled_number)


def _facts(step: Step, event: Event, outputs: Outputs) -> dict[str, Any]:
    return {"event": _fields(event, step.edition), "steps": outputs}


def _evaluate(condition: Condition | None, facts: Mapping[str, Any]) -> bool | Fault:
    """Evaluate a condition. A field that is compared with a number must be a number, unless `has` guards it and it is
    absent. Plain CEL would accept "143" != 0 as true, and would ignore an error next to `|| true`."""
    if condition is None:
        return True
    if condition.tree is None:
        return _evaluate_in_edition_1(condition, facts)
    flaw = next(filter(None, (field.flaw(facts) for field in condition.number_fields)), "")
    return Fault(flaw[:200]) if flaw else condition.answer(facts)


def _evaluate_in_edition_1(condition: Condition, facts: Mapping[str, Any]) -> bool | Fault:
    """Evaluate a condition, type-checking only comparisons like `a.b > 1`. Signed clauses rely on this behaviour."""
    for path, _, _ in _comparisons(condition):
        value = _get_path(facts, path)
        if value is _MISSING and "has(" in _bare(condition) and _is_guarded(path, condition):
            continue
        if type(value) not in (int, float):
            return Fault(f"{path} {'is missing' if value is _MISSING else 'is no number'}")
    return condition.answer(facts)


def _is_guarded(path: str, condition: Condition) -> bool:
    return any(f"{path}.".startswith(f"{asked}.") for asked in re.findall(r"has\(([\w.]+)\)", _bare(condition)))


def _bare(condition: Condition) -> str:
    """Return the condition's text without spaces, comments and the content of strings."""
    return "".join('""' if token[-1] in "'\"" else token for token in tokens_of(condition.text))


def _comparisons(condition: Condition) -> Iterator[_Comparison]:
    for found in _COMPARED.finditer(_bare(condition)):
        yield _Comparison(*found.group(1, 2, 3)) if found[1] else _Comparison(found[6], _MIRRORED[found[5]], found[4])


def _get_path(value: Any, path: str) -> Any:
    for key in path.split("."):
        value = value.get(key, _MISSING) if isinstance(value, Mapping) else _MISSING
    return value


def _format_value(value: Any) -> str:
    """Format an untrusted value so that it is safe to print on a terminal."""
    text = f"{value:,}" if type(value) in (int, float) else value if isinstance(value, str) else "?"
    text = str(value).lower() if isinstance(value, bool) else text
    return "".join(character if character.isprintable() else "?" for character in text[:60])


def _fill_template(words: str, values: Mapping[str, Any]) -> str:
    return _format_value(re.sub(r"\{([\w.]+)\}", lambda found: _format_value(_get_path(values, found[1])), words))


def _list_fields(values: Mapping[str, Any]) -> str:
    plain = [key for key in sorted(values) if isinstance(values[key], int | float | str)]
    return ", ".join(f"{_format_value(key)} {_format_value(values[key])}" for key in plain[:3])

"""The self-tests (input, arguments, expected output) of `quorate_functions`. Any change to that package changes its
digest, and providers with different digests cannot vote together, so the tests are kept outside it."""

from __future__ import annotations

from quorate.execute.functions.task import API

_EXAMPLES = {
    "quorate_functions.search:Search": (b"a dry year\nthe river rose", ("river",), b"input:2: the river rose\n"),
    "quorate_functions.matmul:Matmul": (b"", ("[[1, 2], [3, 4]]", "[[5], [6]]"), b"[[17.0], [39.0]]\n"),
    "quorate_functions.classify:Classify": (b"The river rose, and then the flood came", (), b"english 1.00 input:1\n"),
}


def add_self_test(function: object, target: str) -> None:
    """Attach a self-test to `function` if `target` names a bundled function."""
    if target in _EXAMPLES:
        data, arguments, answer = _EXAMPLES[target]
        vars(function).update(quorate_api=API, example=lambda: (data, arguments, {}), answer=answer)

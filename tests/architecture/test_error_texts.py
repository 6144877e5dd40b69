"""No code rewrites the text of an error, or decides by its words. Callers test classes and fields instead."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

import pytest
from tests.support.repository import SOURCE

from quorate import errors

pytestmark = pytest.mark.slow

READERS = {
    *("replace", "translate", "removeprefix", "removesuffix", "partition", "rpartition", "split", "rsplit"),
    *("startswith", "endswith", "find", "index", "count", "sub", "subn", "match", "fullmatch", "search", "findall"),
}
"""The methods of `str` and the functions of `re` that take a text apart, or look for words in it."""

EXCEPTIONS = {
    "cli/main.py": (1, "it omits the field if the message begins with that option"),
    "cli/host_driver.py": (1, "other programs report a full disk only in the system's words"),
    "cli/ssh/installer.py": (1, "it runs alone on a host, and decodes the line of any release"),
    "client/transport/api_client.py": (1, "released nodes report an unknown route only in words"),
    "client/client.py": (1, "a provider's text must not pass for the fix of a job's detail"),
    "client/credentials/store.py": (1, "a released field of --json has the cause without its subject"),
    "errors.py": (1, "the decoder"),
    "execute/wasm/components/command.py": (1, "the message is wasmtime's"),
    "products/models/client/purchase.py": (1, "a model counts the lines of its own piece, and reports in its log"),
    "publishing/bundle_diff.py": (1, "it looks for the user's path, to name it only once"),
}
"""How many such places a file may have, and why."""

DECODERS = {
    "a node, which may be of an earlier release, sends the detail of a job, a quote or a refusal as one line": {
        "api/error_codes.py",
        "cli/jobs/explain_output.py",
        "client/submission/preemption.py",
    },
    "the stored state of a job has its detail as one line": {"node/roles/requester/views.py"},
    "the message of an error may quote a line from any of these sources": {"errors.py"},
    "a provider or the ledger, which may be of an earlier release, sends its refusal as one line": {
        "jobs/ledger_refusals.py",
        "jobs/requester/endings.py",
        "jobs/requester/lifecycle.py",
        "jobs/requester/rounds.py",
    },
    "a job prints the line in its log": {"client/formatting/run_endings.py"},
    "the checks of `quorate_models` also run in jobs, so they raise a ValueError with the line": {
        "products/models/client/tasks/__init__.py",
    },
    "a failed self-test may quote the line in a frame from the jail's supervisor process": {
        "client/drafting/runtime_choice.py",
        "execute/machine/agent.py",
        "execute/native/install.py",
        "node/roles/provider/problems.py",
    },
    "`Execution.failure` is one line, which also arrives from workers and from Slurm": {"client/local/local_run.py"},
    "the child process that converts a model sends its error as one line": {"node/roles/provider/functions.py"},
}
"""The files that call `cause_and_fix`, by the reason why the line arrives there as text."""


def list_caught_names(tree: ast.AST) -> set[tuple[str, int]]:
    """Return the name and the lines of each handler that catches only Quorate's errors."""
    caught = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.ExceptHandler) and node.name and node.type:
            kinds = re.findall(r"\b[A-Z]\w+", ast.unparse(node.type))
            if kinds and all(hasattr(errors, kind) for kind in kinds):
                caught |= {(node.name, line) for line in range(node.lineno, (node.end_lineno or 0) + 1)}
    return caught


def find_readings(source: str) -> Iterator[int]:
    """Yield the line of each expression that rewrites or matches the text of an error."""
    tree = ast.parse(source)
    caught = list_caught_names(tree)

    def is_text(node: ast.expr) -> bool:
        match node:
            case ast.Attribute(attr="fix" | "message"):
                return True
            case ast.Call(func=ast.Name("str"), args=[ast.Name(name)]):
                return (name, node.lineno) in caught
        return isinstance(node, ast.Constant) and str(node.value).startswith("; fix")

    for node in ast.walk(tree):
        match node:
            case ast.Call(func=ast.Attribute(value=owner, attr=name), args=arguments) if name in READERS:
                yield from [node.lineno] if any(map(is_text, (owner, *arguments))) else ()
            case ast.Compare(left=left, ops=[ast.In() | ast.NotIn()], comparators=[right]):
                yield from [node.lineno] if is_text(right) or (isinstance(left, ast.Constant) and is_text(left)) else ()
            case ast.Compare(left=left, ops=[ast.Eq() | ast.NotEq()], comparators=[right]) if is_text(left):
                is_wording = isinstance(right, ast.Constant | ast.JoinedStr) or ast.unparse(right).isupper()
                yield from [node.lineno] if is_wording else ()


@pytest.fixture(scope="module")
def sources() -> dict[str, str]:
    return {path.relative_to(SOURCE).as_posix(): path.read_text("utf-8") for path in SOURCE.rglob("*.py")}


@pytest.mark.parametrize(
    "source",
    [
        'error.fix = re.sub("fuel", "--fuel", error.fix)',
        'error.fix = error.fix.replace("a", "b")',
        '"compiled" in fault.message',
        'fault.fix.startswith("try again")',
        "fault.fix == AT_THE_CAP",
        'line.partition("; fix: ")',
        '"; fix: " in line',
        'try: run()\nexcept errors.UserError as fault: "word" in str(fault)',
    ],
)
def test_each_way_to_read_an_error_is_found(source: str) -> None:
    assert len(list(find_readings(source))) == 1


def test_the_words_of_a_library_may_be_read_and_a_fix_may_be_replaced() -> None:
    source = 'try: run()\nexcept OSError as fault: "word" in str(fault)\nerror.fix = f"{error.fix}, or wait"'
    assert list(find_readings(source)) == []


def test_no_code_rewrites_or_matches_the_text_of_an_error(sources: dict[str, str]) -> None:
    candidates = {name: text for name, text in sources.items() if re.search(r"\.fix\b|\.message\b|; fix|except ", text)}
    counts = {name: len(list(find_readings(text))) for name, text in candidates.items()}
    assert {name: count for name, count in counts.items() if count} == {
        name: count for name, (count, _) in EXCEPTIONS.items()
    }


def test_a_line_is_decoded_only_where_it_arrives_as_text(sources: dict[str, str]) -> None:
    callers = {name for name, text in sources.items() if re.search(r"\bcause_and_fix\(", text)}
    assert callers == set().union(*DECODERS.values())

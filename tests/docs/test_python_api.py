"""The public Python API has explicit parameters, and its docstrings explain every parameter and field."""

from __future__ import annotations

import ast
import inspect

import pytest
from docs.generate_reference import Entry, entries_by_page, fields, parameters, section_items, split_docstring

import quorate
from quorate import errors
from quorate.client.functions.options import FunctionOptions, JobOptions

pytestmark = pytest.mark.slow


FORWARDED = ("**keywords", "**shared")
"""These pass keyword arguments on to the user's own function, so they can have any name and type."""
FROZEN_MODULE = "quorate.guest"
"""Its bytes are sent into jobs, so its docstrings cannot change."""


@pytest.fixture(scope="module")
def entries() -> list[Entry]:
    listed = [entry for page in entries_by_page().values() for _, entry in page if entry.module != FROZEN_MODULE]
    return [*listed, *(member for entry in listed for member in entry.members)]


def keyword_only(function: object) -> dict[str, inspect.Parameter]:
    listed = inspect.signature(function).parameters
    return {name: parameter for name, parameter in listed.items() if parameter.kind is parameter.KEYWORD_ONLY}


def test_everything_public_has_a_docstring(entries: list[Entry]) -> None:
    assert [entry.name for entry in entries if not entry.docstring] == []


def test_no_public_function_takes_untyped_options(entries: list[Entry]) -> None:
    untyped = [
        entry.name
        for entry in entries
        for name, source in parameters(entry).items()
        if name.startswith("**") and name not in FORWARDED and source in (name, f"{name}: Any", f"{name}: object")
    ]
    assert untyped == []


def test_docstrings_explain_exactly_the_parameters_that_exist(entries: list[Entry]) -> None:
    differences = {}
    for entry in entries:
        sections = split_docstring(entry.docstring)
        if isinstance(entry.node, ast.ClassDef) and "Args" not in sections:
            continue  # users do not create it themselves
        documented = section_items(sections.get("Args", "")).keys()
        differences[entry.name] = documented ^ (parameters(entry).keys() - {"/", "*"})
    assert {name: names for name, names in differences.items() if names} == {}


def test_docstrings_explain_every_field(entries: list[Entry]) -> None:
    missing = []
    for entry in (entry for entry in entries if isinstance(entry.node, ast.ClassDef)):
        sections = split_docstring(entry.docstring)
        documented = section_items(sections.get("Args", "")) | section_items(sections.get("Attributes", ""))
        missing += [f"{entry.name}.{name}" for name in fields(entry) if name not in documented]
    assert missing == []


def test_every_error_has_a_docstring() -> None:
    kinds = [kind for kind in vars(errors).values() if inspect.isclass(kind) and issubclass(kind, errors.QuorateError)]
    assert [kind.__name__ for kind in kinds if not kind.__doc__] == []


def test_the_lists_of_job_options_agree_in_names_types_and_defaults() -> None:
    shown = keyword_only(quorate.job)
    assert tuple(shown) == FunctionOptions.__struct_fields__
    assert {name: one.annotation for name, one in shown.items()} == {
        name: kind.__forward_arg__ for name, kind in JobOptions.__annotations__.items()
    }
    assert FunctionOptions().changed({name: one.default for name, one in shown.items()}) == FunctionOptions()


def test_the_lists_of_options_for_secret_shares_agree() -> None:
    from quorate.products.shares.client.program import OPTIONS, program

    assert keyword_only(program).keys() == OPTIONS
    assert program(places=2)(lambda values: values).stated == {"places": 2}


def test_keyword_parameters_cover_the_values_that_they_fill() -> None:
    from quorate.client.drafting.builder import Builder
    from quorate.client.drafting.buy_terms import BuyTerms
    from quorate.client.teams.access import Access
    from quorate.model.demands import Timeouts
    from quorate.model.job_parts.job_labels import LABELS
    from quorate.model.responses.access_views import Quotas
    from quorate.products.clauses.api.audits import EntryFilter
    from quorate.products.clauses.client.audits import Audits

    assert keyword_only(Builder.timeouts).keys() == set(Timeouts.__struct_fields__)
    assert keyword_only(Builder.labels).keys() == set(LABELS)
    assert keyword_only(Builder.buy).keys() == BuyTerms.__optional_keys__
    assert keyword_only(Access.set_tenant).keys() == set(Quotas.__struct_fields__)
    assert keyword_only(Audits.search).keys() == set(EntryFilter.__struct_fields__)


def test_the_blocking_client_shows_the_signatures_and_docstrings_of_the_asyncio_client() -> None:
    for name, method in inspect.getmembers(quorate.Quorate, inspect.isfunction):
        if hasattr(method, "__wrapped__"):
            original = getattr(quorate.Client, name)
            assert inspect.signature(method).parameters == inspect.signature(original).parameters
            assert method.__doc__ == original.__doc__

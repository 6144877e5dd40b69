"""A CI run takes the tests of what has changed as far as its time allows, and can draw every other slow test."""

import json

import pytest
from scripts import record_durations, select_tests
from scripts.select_tests import Suite

TEXTS = {
    "tests/releases/test_old.py": "",
    "tests/models/test_a.py": "",
    "tests/models/test_b.py": "",
    "tests/test_flow.py": "def test_whole():",
    "tests/test_ledger.py": "",
    "tests/test_close.py": "from quorate.market import (\n    prices,\n)",
    "tests/test_guard.py": "",
    "tests/test_pages.py": "",
}
SETTINGS = {
    "drawn_cpu_s": 15,
    "changed_cpu_s": 25,
    "always": ["tests/releases", "tests/test_flow.py::test_whole"],
    "tests_of": {"docs/": ["tests/test_pages.py"]},
}
SUITE = Suite(TEXTS, {"tests/test_guard.py": 20, "tests/test_ledger.py": 4}, SETTINGS)
MUTATIONS = [{"file": "src/quorate/ledger/escrows/escrow.py", "test": "tests/test_guard.py::test_it"}]


def test_the_settings_of_this_repository_name_only_slow_tests():
    suite = select_tests.read_suite()
    assert suite.list_always()
    assert {test for tests in suite.settings["tests_of"].values() for test in tests} <= suite.texts.keys()


@pytest.mark.parametrize("name", ["tests/gone.py", "tests/test_flow.py::test_gone"])
def test_a_renamed_test_cannot_drop_out_of_every_run(name):
    with pytest.raises(SystemExit, match="has no slow test"):
        Suite(TEXTS, {}, SETTINGS | {"always": [name]}).list_always()


def test_each_changed_file_gets_its_first_test_before_any_gets_a_second():
    changed = ["src/quorate/ledger/escrows/escrow.py", "tests/test_flow.py", "docs/guide.md"]
    names = ["flow", "pages", "guard", "ledger"]
    related = SUITE.find_tests_of(changed, MUTATIONS)
    assert related == [f"tests/test_{name}.py" for name in names]
    assert SUITE.take_within(related, 25) == [related[0], related[1], related[3]]
    assert SUITE.find_tests_of([], MUTATIONS) == []


@pytest.mark.parametrize(
    ("path", "tests"),
    [
        ("src/quorate/market/prices.py", ["tests/test_close.py"]),
        ("src/quorate/models/new_page.py", ["tests/test_pages.py", "tests/models/test_a.py", "tests/models/test_b.py"]),
        ("src/quorate/ledger/rates.toml", ["tests/test_ledger.py"]),
        ("bench/ledger.py", []),
    ],
)
def test_a_file_gets_the_tests_that_import_it_and_those_with_the_rarest_words_of_its_path(path, tests):
    assert SUITE.find_tests_of([path], []) == tests


def test_the_seeds_reach_every_file_even_beyond_the_budget_and_no_test_runs_twice(monkeypatch):
    monkeypatch.setattr(select_tests, "list_changed_files", list)
    monkeypatch.setattr(select_tests, "read_toml", lambda name: {"mutations": []})
    runs = [select_tests.select_for_commit(SUITE, seed) for seed in range(60)]
    assert {name for run in runs for name in run} >= TEXTS.keys()
    for run in runs:
        assert "tests/releases/test_old.py" in run
        assert len(run) <= 4
        assert ("tests/test_flow.py" in run) != ("tests/test_flow.py::test_whole" in run)


def test_the_other_pythons_get_the_tests_of_modules_that_depend_on_the_interpreter():
    sources = {
        "src/quorate/market/prices.py": "def read():\n    import importlib.util",
        "src/quorate/plain.py": "import os",
    }
    tests = TEXTS | {"tests/test_plain.py": "import quorate.plain"}
    assert select_tests.select_for_interpreters(sources, tests) == ["tests/test_close.py"]


def test_times_are_added_up_by_file_and_kind(tmp_path):
    tests = [("a.py::one", False, 9), ("a.py::one", False, 1), ("a.py::two[x::y]", False, 2), ("a.py::long", True, 5)]
    lines = (json.dumps({"name": name, "is_slow": slow, "cpu_s": cpu_s, "wall_s": 8}) for name, slow, cpu_s in tests)
    (tmp_path / "1.jsonl").write_text("\n".join(lines))
    assert record_durations.add_up(tmp_path) == {"a.py": {"quick": 3, "slow": 5, "wall": 8}}

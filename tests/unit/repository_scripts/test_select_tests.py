"""The shards of CI have every slow test, and a run takes the tests of what has changed as far as its time allows."""

import json

import pytest
from scripts import record_durations, record_execution, select_tests
from scripts.select_tests import Suite

TEXTS = {
    "tests/releases/test_old.py": "",
    "tests/models/test_a.py": "",
    "tests/models/test_b.py": "",
    "tests/test_flow.py": "def test_whole():",
    "tests/test_ledger.py": "",
    "tests/test_close.py": "",
    "tests/test_guard.py": "",
    "tests/test_pages.py": "",
}
SETTINGS = {
    "shard_cpu_s": 40,
    "changed_cpu_s": 25,
    "always": ["tests/releases", "tests/test_flow.py::test_whole"],
    "together": ["tests/models/"],
    "tests_of": {"docs/": ["tests/test_pages.py"]},
}
EXECUTED_BY = {
    "src/quorate/ledger/escrows/escrow.py": ["tests/test_deleted.py", "tests/test_ledger.py"],
    "src/quorate/market/prices.py": ["tests/test_close.py", "tests/models/test_a.py"],
}
SUITE = Suite(TEXTS, {"tests/test_guard.py": 20, "tests/test_ledger.py": 4}, SETTINGS, EXECUTED_BY)
MUTATIONS = [{"file": "src/quorate/ledger/escrows/escrow.py", "test": "tests/test_guard.py::test_it"}]


def test_the_shards_of_this_repository_have_each_slow_file_once():
    suite = select_tests.read_suite()
    files = [name for shard in suite.split_into_shards() for name in shard if "::" not in name]
    assert sorted(files) == sorted(suite.texts)
    assert {test for tests in suite.settings["tests_of"].values() for test in tests} <= suite.texts.keys()


def test_shards_are_balanced_and_keep_files_together_that_share_a_network():
    always, *shards = SUITE.split_into_shards()
    assert always == ["tests/releases/test_old.py", "tests/test_flow.py::test_whole"]
    assert sorted(map(SUITE.cost_of, shards)) == [34, 40]
    assert any({"tests/models/test_a.py", "tests/models/test_b.py"} <= set(shard) for shard in shards)


@pytest.mark.parametrize("name", ["tests/gone.py", "tests/test_flow.py::test_gone"])
def test_a_renamed_test_cannot_drop_out_of_every_run(name):
    with pytest.raises(SystemExit, match="has no slow test"):
        SUITE._replace(settings=SETTINGS | {"always": [name]}).list_always()


def test_each_changed_file_gets_its_first_test_before_any_gets_a_second():
    changed = ["src/quorate/ledger/escrows/escrow.py", "tests/test_flow.py", "docs/guide.md"]
    names = ["flow", "pages", "guard", "ledger"]
    related = SUITE.find_tests_of(changed, MUTATIONS)
    assert related == [f"tests/test_{name}.py" for name in names]
    assert SUITE.split_by_budget(related) == ([related[0], related[1], related[3]], [related[2]])
    assert SUITE.find_tests_of([], MUTATIONS) == []


@pytest.mark.parametrize("name", ["prices.py", "new.py", "tables/rates.toml"])
def test_a_source_file_gets_the_tests_that_execute_it_or_else_those_of_its_package(name):
    assert SUITE.find_tests_of([f"src/quorate/market/{name}"], []) == ["tests/test_close.py", "tests/models/test_a.py"]


def test_the_only_test_of_a_branch_comes_before_cheaper_ones_that_add_nothing():
    blocks = {"cheap": {"a", "b"}, "same": {"a", "b"}, "refusal": {"a", "c"}, "deleted": {"d"}}
    ranked = record_execution.rank_tests(blocks, {"cheap": 1, "same": 2, "refusal": 9})
    assert ranked == ["cheap", "refusal", "same"]
    table = json.loads(record_execution.encode_table({"a.py": ranked[::-1]}))
    assert [table["tests"][place] for place in table["sources"]["a.py"]] == ranked[::-1]


def test_the_seeds_reach_every_shard_and_no_test_runs_twice(monkeypatch):
    monkeypatch.setattr(select_tests, "list_changed_files", list)
    runs = [select_tests.select_for_commit(SUITE, seed) for seed in range(2)]
    assert {name for run in runs for name in run} >= TEXTS.keys()
    for run in runs:
        assert "tests/releases/test_old.py" in run
        assert ("tests/test_flow.py" in run) != ("tests/test_flow.py::test_whole" in run)


def test_times_are_added_up_by_file_and_kind(tmp_path):
    tests = [("a.py::one", False, 9), ("a.py::one", False, 1), ("a.py::two[x::y]", False, 2), ("a.py::long", True, 5)]
    lines = (json.dumps({"name": name, "is_slow": is_slow, "cpu_s": cpu_s}) for name, is_slow, cpu_s in tests)
    (tmp_path / "1.jsonl").write_text("\n".join(lines))
    assert record_durations.add_up(tmp_path) == {"a.py": {"quick": 3, "slow": 5}}

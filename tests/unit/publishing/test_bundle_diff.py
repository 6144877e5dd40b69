"""Two bundles are called the same only if nothing that affects a result or a reader differs."""

import pytest
from tests.support.verification.bundle_specimens import (
    CITATION,
    files_of,
    forged,
    packed,
    relisted,
    reported,
    setting,
    with_wheel,
)

from quorate.errors import BadBundle
from quorate.publishing.bundle_diff import diff_bundles

SIGNED = files_of("signed")


@pytest.fixture
def diff(tmp_path):
    def compare(old, new):
        (tmp_path / "old.zip").write_bytes(packed(old))
        (tmp_path / "new.zip").write_bytes(packed(new))
        return diff_bundles(tmp_path / "old.zip", tmp_path / "new.zip")

    return compare


def test_other_signatures_are_no_change_and_a_reader_is_no_maker(diff):
    found = diff(SIGNED, forged(SIGNED))
    assert found.same
    assert len(found.old.makers) == 1


@pytest.mark.parametrize(
    ("new", "part", "state"),
    [
        (forged(SIGNED, {"in/study.py": SIGNED["in/study.py"].upper()}), "code", "changed"),
        (forged(SIGNED, {"stdin": b"7"}), "data", "added"),
        (forged(SIGNED, {"stdout": b"7"}), "results", "changed"),
        (forged(SIGNED, {"out/table.csv": None}), "results", "removed"),
        (forged(SIGNED, edit=setting(seed="1" * 64)), "settings", "changed"),
        (forged(SIGNED, edit=lambda recipe: recipe.update(arguments=["7"])), "settings", "changed"),
        (forged(SIGNED, edit=lambda recipe: recipe.update(clock_ms=1000)), "settings", "changed"),
        (forged(SIGNED, edit=lambda recipe: recipe.update(variables=["N=7"])), "settings", "changed"),
        (forged(SIGNED, edit=lambda recipe: recipe["limits"].update(run_ms=7000)), "settings", "changed"),
        (reported(SIGNED, citation=CITATION), "citation", "added"),
        (reported(SIGNED, earlier_results=["visits.csv"]), "remarks", "added"),
    ],
)
def test_each_kind_of_change_is_found_in_its_part(diff, new, part, state):
    found = diff(SIGNED, new)
    assert not found.same
    assert {(name, one.state) for name, each in found.parts.items() for one in each.changes} == {(part, state)}


def test_another_build_of_the_same_version_is_a_change(diff):
    assert diff(with_wheel(SIGNED, {"own.py": b"1"}), with_wheel(SIGNED, {"own.py": b"2"})).parts["packages"].changes


@pytest.mark.parametrize(
    "hidden", [files_of("withheld"), reported(SIGNED, {"in/visits.csv": bytes(9)}, placeholders=["visits.csv"])]
)
def test_a_file_without_its_content_is_neither_equal_nor_changed(diff, hidden):
    for pair in ((SIGNED, hidden), (hidden, SIGNED)):
        assert [change.state for change in diff(*pair).parts["data"].changes] == ["unknown"]


def test_a_damaged_bundle_is_named_and_not_compared(diff):
    with pytest.raises(BadBundle, match=r"new\.zip"):
        diff(SIGNED, SIGNED | {"stdout": b"other"})


def test_a_large_file_that_is_absent_is_compared_by_its_digest(diff):
    found = diff(SIGNED, relisted(SIGNED, "table.csv", beside=True, size_bytes=2**26, sha256="1" * 64))
    assert [change.state for change in found.parts["results"].changes] == ["changed"]
    assert found.new.absent == ("table.csv",)

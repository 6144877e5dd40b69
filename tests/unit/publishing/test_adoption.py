"""The user signs what a host returns only after the checks that a local run would make."""

import json
import os
from pathlib import Path

import pytest
from tests.support.programs.scripts import write
from tests.support.verification.bundle_specimens import (
    AUTHOR,
    FROZEN,
    READER,
    cited,
    files_of,
    forged,
    packed,
    relisted,
    reported,
    signature_of,
)

from quorate.bundle.format import RecipeStart, sha256_of
from quorate.bundle.verify import verify_bundle
from quorate.errors import BadBundle, PolicyRefused, QuorateError, WrongKey
from quorate.publishing.adoption import LocalProject, adopt_bundle, adopt_signature
from quorate.publishing.private_data.decisions import Consent, read_decisions
from quorate.publishing.private_data.withholding import read_opening, write_opening

SIGNED = files_of("signed")
MADE = forged(SIGNED)
PATH = Path("study.zip")
SECRET = b"postgres://ada:Xk29fjq0Lm@db.test/study\n"


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    (tmp_path / "study").mkdir()
    monkeypatch.chdir(tmp_path / "study")


def adopt(files=MADE, sent=(), named=(), disclosed=(), withheld=(), given=(".", "..")):
    """Adopt a bundle. The files in `sent` have the content of its table."""
    write({"fetched.zip": packed(files)})
    digests = {Path(name).absolute(): sha256_of(SIGNED["in/visits.csv"]) for name in sent}
    consent = Consent(withheld, disclosed, read_decisions(withheld, disclosed))
    return adopt_bundle(Path("fetched.zip"), PATH, LocalProject(digests, named, given), consent, print)


def test_data_that_the_host_has_found_needs_an_answer():
    with pytest.raises(PolicyRefused, match=r"visits.csv \(data that you did not name\)"):
        adopt(given=())
    assert not PATH.exists()
    adopt(given=(), disclosed=["visits.csv"])
    assert read_decisions().public_inputs == ("visits.csv",)


def test_a_placeholder_of_the_host_needs_an_answer_only_about_its_name():
    files = reported(forged(SIGNED, {"in/visits.csv": b""}), placeholders=["visits.csv"])
    with pytest.raises(PolicyRefused, match=r"visits.csv \(only its name"):
        adopt(files, given=())
    adopt(files, given=(), disclosed=["visits.csv"])
    assert (read_decisions().public_inputs, read_decisions().public_names) == ((), ("visits.csv",))


def test_an_empty_directory_of_the_host_needs_an_answer():
    files = forged(SIGNED, edit=lambda recipe: recipe["runtime"]["settings"].update(empty_folders=["pts/Ann"]))
    with pytest.raises(PolicyRefused, match=r"publish pts/Ann \(only its name"):
        adopt(files, given=["visits.csv"])
    adopt(files, given=["visits.csv", "pts"])


def test_an_option_covers_a_file_by_its_source_and_not_by_its_name_on_the_host():
    with pytest.raises(PolicyRefused, match="data that you did not name"):
        adopt(sent=["visits.csv"], given=["public/visits.csv"])
    adopt(sent=["public/visits.csv"], given=["public"])


def test_the_signature_of_the_user_replaces_that_of_the_host():
    made = adopt()
    assert [signer.did for signer in verify_bundle(PATH).signers] == [made.signer]


@pytest.mark.parametrize(
    ("files", "words"),
    [
        (SIGNED, "incomplete bundle"),
        (relisted(MADE, "table.csv", beside=True, size_bytes=2**26), "incomplete bundle"),
        (MADE | {"stdout": b"other"}, "stdout"),
    ],
    ids=["a further signature", "a missing large file", "a changed file"],
)
def test_a_damaged_bundle_is_not_signed(files, words):
    with pytest.raises(BadBundle, match=words):
        adopt(files)
    assert not PATH.exists()


def test_a_file_that_is_no_bundle_is_not_replaced():
    write({PATH: "notes"})
    with pytest.raises(QuorateError):
        adopt()
    assert PATH.read_text() == "notes"


def test_a_host_cannot_name_anonymous_authors():
    write({"CITATION.cff": "title: Eggs\nauthors: [{name: Ada}]"})
    with pytest.raises(PolicyRefused, match="names the authors"):
        adopt(cited(), withheld=["CITATION.cff"])
    assert "CITATION.cff" in adopt(cited()).public


@pytest.mark.parametrize(("sent", "withheld"), [("visits.csv", "visits.csv"), ("raw/people.csv", "raw")])
def test_a_host_cannot_publish_a_withheld_file_under_any_name(sent, withheld):
    with pytest.raises(PolicyRefused, match=f"would publish the withheld {sent}"):
        adopt(sent=[sent], withheld=[withheld])


def test_a_file_from_outside_the_project_must_be_named():
    with pytest.raises(PolicyRefused, match="outside the project"):
        adopt(sent=["../people.csv"])
    adopt(sent=["../people.csv"], named=["visits.csv"])


@pytest.mark.parametrize("name", ["in/notes.txt", "out/notes.txt", "stdout", "log"])
def test_a_secret_in_any_part_of_the_bundle_needs_consent(name):
    files = reported(SIGNED, {name: SECRET})
    with pytest.raises(PolicyRefused, match="seems to contain"):
        adopt(files)
    adopt(files, disclosed=[os.path.basename(name)])


def test_the_author_is_asked_about_what_the_host_has_derived():
    with pytest.raises(PolicyRefused, match=r"not decided about .*stdout"):
        adopt(files_of("withheld"))
    for select in (lambda question, choices: (), None):
        consent = Consent(decisions=read_decisions(), select=select)
        with pytest.raises(PolicyRefused, match=r"before you withheld .*stdout"):
            adopt_bundle(Path("fetched.zip"), PATH, LocalProject({}, ()), consent, print)
    assert not PATH.exists()


def test_a_host_can_add_salts_but_cannot_replace_one():
    write({"quorate.toml": 'public-outputs = ["stdout", "*.csv", "*.svg"]'})
    write_opening(Path("study.opening"), {"old.csv": "1" * 64}, {})
    write_opening(Path("fetched.opening"), {"old.csv": "2" * 64}, {})
    with pytest.raises(WrongKey, match="has changed since the run began"):
        adopt(files_of("withheld"))
    write_opening(Path("fetched.opening"), {"visits.csv": "2" * 64}, {"3" * 64: (RecipeStart("4" * 64, 1),)})
    merged = read_opening(adopt(files_of("withheld")).opening)
    assert (merged.salts, merged.starts) == (
        {"old.csv": "1" * 64, "visits.csv": "2" * 64},
        {"3" * 64: (RecipeStart("4" * 64, 1),)},
    )


def test_a_host_cannot_make_a_reader_sign_as_the_author():
    before = (FROZEN / "signed.zip").read_bytes()
    write({PATH: before})
    with pytest.raises(BadBundle, match="not about a rerun"):
        adopt_signature(PATH, verify_bundle(PATH).bundle, signature_of(SIGNED, "made"))
    assert PATH.read_bytes() == before


def test_a_statement_about_another_bundle_is_not_signed():
    write({PATH: packed(MADE)})
    with pytest.raises(BadBundle):
        adopt_signature(PATH, verify_bundle(PATH).bundle, signature_of(files_of("withheld"), "reran"))


def test_a_reader_agrees_once_and_can_still_dissent():
    at_another_time = next(
        one for name, one in SIGNED.items() if name.startswith("signatures/") and READER.encode() in one
    )
    other = json.dumps(json.loads(MADE["outcome.json"]) | {"files": []}).encode()
    write({PATH: packed(SIGNED)})
    for statement in (signature_of(SIGNED, "reran"), at_another_time, signature_of(SIGNED, "reran", other)):
        adopt_signature(PATH, verify_bundle(PATH).bundle, statement)
    assert sorted(one.agrees for one in verify_bundle(PATH).signers if one.did not in (AUTHOR, READER)) == [False, True]

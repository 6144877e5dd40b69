"""A genuine document or file is refused if it belongs to another request, owner, release or run. No script is run."""

import contextlib
import json
import shutil
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec.structs import replace
from tests.support.terminal import cli_for
from tests.support.verification.answer_scenes import approve, build_request, hold, publish
from tests.support.verification.bundle_specimens import KEY, packed

from quorate.bundle.format import RELEASE_RECORD, encode_document
from quorate.errors import BadBundle, PolicyRefused, StaleText, UnknownData, WrongKey
from quorate.products.requests.cli import running
from quorate.products.requests.client import admission, answer_reruns, answers, real_runs, record
from quorate.products.requests.client.answer_files import check_answer, open_answer, read_texts
from quorate.products.requests.client.held_runs import list_held
from quorate.products.requests.client.request_files import check_request
from quorate.products.requests.rules import answers as forms
from quorate.products.requests.rules.documents import REQUEST_TYPE, sign_document
from quorate.publishing.signing_key import load_signing_key

REAL = "note\nsecret\n"
OUTPUTS = {"stdout": b"", "log": b"", "table.csv": b"a,n\nx,20\n"}


def build_site(folder, real):
    """Publish a table, and release one file of a request for it, in a home of its own."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("QUORATE_HOME", str(folder / "home"))
        own = publish(folder, real)
        request = build_request([own], folder / "clinic/visits.csv", ("table.csv",))
        held = hold(request, own, OUTPUTS)
        decision = answers.release_files(held, approve(held, "table.csv"), folder / "answer.zip")
        return SimpleNamespace(
            folder=folder,
            key=load_signing_key(),
            own=own,
            request=request,
            held=held,
            answer=open_answer(decision.path),
            opening=decision.opening,
            entries=record.read_record(),
        )


@pytest.fixture(scope="module")
def ours(tmp_path_factory):
    return build_site(tmp_path_factory.mktemp("ours"), REAL)


@pytest.fixture(scope="module")
def theirs(tmp_path_factory):
    return build_site(tmp_path_factory.mktemp("theirs"), "note\nother\n")


@pytest.fixture(autouse=True)
def home(ours, monkeypatch, tmp_path):
    """Give each test a copy of the first owner's home."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(shutil.copytree(ours.folder / "home", tmp_path / "home")))


@pytest.fixture
def runs(monkeypatch):
    """Replace the jail. The result has the seeds of the runs so far, and the outputs that the next run gives."""
    seen = SimpleNamespace(seeds=[], outputs=OUTPUTS)

    @contextlib.asynccontextmanager
    async def run_on_tables(request, tables, seed, limits, scratch):
        seen.seeds.append(seed)
        yield real_runs.RealResult("", seen.outputs)

    async def prepare_request(request, note):
        return None

    monkeypatch.setattr(real_runs, "run_on_tables", run_on_tables)
    monkeypatch.setattr(answer_reruns, "run_on_tables", run_on_tables)
    monkeypatch.setattr(answer_reruns, "prepare_request", prepare_request)
    return seen


def request_again(site, script=b"print(2)"):
    return build_request([site.own], site.folder / "clinic/visits.csv", ("table.csv",), script)


def test_a_request_needs_its_own_analysts_signature_on_the_mock_run(ours):
    def signed_by(key):
        text = sign_document(REQUEST_TYPE, ours.request.request, key)
        return {**ours.request.files, "request.json": text.to_bytes()}

    assert check_request(signed_by(KEY)).sha256 == ours.request.sha256
    with pytest.raises(BadBundle, match="analyst has not signed the run"):
        check_request(signed_by(Ed25519PrivateKey.generate()))


def test_a_request_for_another_owner_is_not_admitted(ours, theirs):
    assert admission.admit_request(ours.request, now_ms=1).signed == ours.own.signed
    with pytest.raises(UnknownData, match="another owner's description"):
        admission.admit_request(theirs.request, now_ms=1)


def test_a_request_for_an_earlier_version_is_not_admitted(ours, tmp_path):
    newer = publish(tmp_path, "note\nnewer\n")
    request = build_request([newer], "clinic/visits.csv", ("stdout",))
    assert admission.admit_request(request, now_ms=1).signed == newer.signed
    with pytest.raises(StaleText, match="for version 1 of visits"):
        admission.admit_request(ours.request, now_ms=1)


def test_a_request_that_ran_on_another_file_than_the_mock_is_not_admitted(ours):
    assert admission.read_descriptions(ours.request) == {ours.own.signed.digest: ours.own.description}
    with pytest.raises(PolicyRefused, match="not the mock that its owner published"):
        admission.read_descriptions(build_request([ours.own], ours.folder / "real.csv", ("stdout",)))


def test_only_the_table_that_was_described_is_run_on(ours, theirs):
    assert list(admission.stamp_real_tables(ours.own)) == ["visits.csv"]
    with pytest.raises(WrongKey, match="has changed since its description"):
        admission.stamp_real_tables(ours.own._replace(files=theirs.own.files))


async def test_each_run_on_the_real_data_gets_a_new_secret_seed_and_salt(ours, runs):
    facts = [(await real_runs.run_and_hold(ours.request, ours.own, ours.held.facts.limits)).facts for _ in range(2)]
    assert [one.seed for one in facts] == runs.seeds
    assert len({secret for one in facts for secret in (one.seed, one.salt)}) == 4


def test_a_held_run_does_not_count_for_another_request(ours):
    (held,) = list_held()
    assert held.request.sha256 == ours.request.sha256
    (copy,) = held.folder.glob("*.zip")
    copy.write_bytes(packed(dict(request_again(ours).files)))
    with pytest.raises(PolicyRefused, match="not the one that was run"):
        assert list_held()[0].request


def test_the_held_run_of_another_request_does_not_replace_a_run(ours, capfd, monkeypatch, tmp_path):
    cli = cli_for(capfd, monkeypatch, tmp_path / "home")
    monkeypatch.setattr(running, "_run_approved", lambda request, own, *options: hold(request, own, OUTPUTS))
    for request, is_repeated in ((ours.request, True), (request_again(ours), False)):
        Path("request.zip").write_bytes(packed(dict(request.files)))
        assert json.loads(cli("request", "run", "request.zip", "--yes", "--json").out)["repeated"] == is_repeated


def test_the_release_for_one_request_does_not_decide_another(ours):
    other = request_again(ours)
    assert record.list_decisions(ours.request.sha256) == ours.entries
    assert record.list_decisions(other.sha256) == []
    assert answers.write_refusal(other, ours.own.signed.digest, "No.", Path("refusal.zip")).entry


def test_a_release_does_not_answer_another_request(ours):
    decision = {name: data for name, data in ours.answer.files.items() if name not in ours.request.files}
    assert check_answer({**ours.request.files, **decision}).outputs == ours.answer.outputs
    with pytest.raises(BadBundle, match="is about another request"):
        check_answer({**request_again(ours).files, **decision})


def test_a_release_names_the_description_and_the_files_of_its_request(ours, theirs):
    def check(site, **changes):
        text = sign_document(forms.RELEASE_TYPE, replace(ours.answer.decision.document, **changes), site.key)
        return forms.check_decision(text, read_texts(ours.request, ours.own.signed.digest)[0], site.own.signed)

    assert check(ours).missing == 0
    with pytest.raises(BadBundle, match="is about another description"):
        check(ours, description=theirs.own.signed.digest)
    with pytest.raises(BadBundle, match="data that the request is not for"):
        check(theirs, description=theirs.own.signed.digest)
    with pytest.raises(BadBundle, match="not asked for"):
        check(ours, files=(forms.ReleasedFile("other.csv", "0" * 64),))


def test_the_seal_of_another_release_does_not_make_an_answer(ours):
    held = hold(ours.request, ours.own, OUTPUTS)
    later = open_answer(answers.release_files(held, approve(held, "table.csv"), Path("later.zip")).path)
    assert later.entry
    with pytest.raises(BadBundle, match="has not recorded this release"):
        check_answer({**later.files, "answer.json": ours.answer.files["answer.json"]})


def test_a_checker_signs_only_the_release_that_was_shown(ours, theirs):
    files = {name: data for name, data in ours.answer.files.items() if name != "answer.json"}
    internal = Path("INTERNAL-answer.zip")
    internal.write_bytes(packed(files | {"INTERNAL.txt": b""}))
    with pytest.raises(PolicyRefused, match="replaced after it was shown"):
        answers.countersign(internal, theirs.answer.decision.text.digest)
    assert answers.countersign(internal, ours.answer.decision.text.digest).missing == 0


def pack_entries(key, *entries):
    """Return the export of a record, with a head that `key` has signed."""
    head = forms.RecordHead("quorate release record 1", len(entries), entries[-1].digest, "")
    files = {f"entries/{number:08}.json": entry.to_bytes() for number, entry in enumerate(entries, 1)}
    return files | {RELEASE_RECORD: sign_document(forms.HEAD_TYPE, head, key).to_bytes()}


def sign_entry(site, key, **changes):
    """Return the first entry of a site's record, changed and signed by `key`."""
    entry = msgspec.json.decode(site.entries[0].text.payload, type=forms.RecordEntry)
    return sign_document(forms.ENTRY_TYPE, replace(entry, **changes), key)


def test_a_record_has_only_entries_and_decisions_of_its_owner(ours, theirs):
    assert len(record.check_record(pack_entries(ours.key, sign_entry(ours, ours.key))).entries) == 1
    for entry in (sign_entry(theirs, ours.key), sign_entry(ours, theirs.key)):
        with pytest.raises(BadBundle, match="lacks the signature of the owner"):
            record.check_record(pack_entries(ours.key, entry))


def test_an_entry_or_a_head_of_another_history_breaks_the_record(ours):
    first, other = (sign_entry(ours, ours.key, nonce=digit * 64) for digit in "12")
    second = sign_entry(ours, ours.key, previous=first.digest)
    assert len(record.check_record(pack_entries(ours.key, first, second)).entries) == 2
    with pytest.raises(BadBundle, match="is missing or was changed"):
        record.check_record(pack_entries(ours.key, other, second))
    with pytest.raises(BadBundle, match="does not end with the entry"):
        record.check_record(pack_entries(ours.key, first) | {"entries/00000001.json": other.to_bytes()})


def test_an_answer_is_not_valid_for_the_directory_of_another_owner(ours, theirs, capfd, monkeypatch, tmp_path):
    cli = cli_for(capfd, monkeypatch, tmp_path / "home")
    command = ("verify", str(ours.folder / "answer.zip"), "--signer")
    assert cli(*command, str(ours.folder / "clinic")).code == 0
    assert "has not signed this file as the owner" in cli(*command, str(theirs.folder / "clinic")).out


async def test_a_rerun_needs_the_opening_and_the_table_of_its_own_answer(ours, theirs, runs):
    places = {"visits.csv": ours.folder / "real.csv"}
    opening = msgspec.json.decode(ours.opening.read_bytes(), type=forms.AnswerOpening)
    Path("other.opening").write_bytes(encode_document(replace(opening, seed=theirs.held.facts.seed)))
    with pytest.raises(WrongKey, match="opening of another answer"):
        await answer_reruns.rerun_answer(ours.answer, places, Path("other.opening"))
    with pytest.raises(WrongKey, match="not the owner's file"):
        await answer_reruns.rerun_answer(ours.answer, {"visits.csv": theirs.folder / "real.csv"}, ours.opening)
    assert (await answer_reruns.rerun_answer(ours.answer, places, ours.opening)).is_same
    assert runs.seeds == [ours.held.facts.seed]


@pytest.mark.parametrize(("name", "differing"), [("table.csv", ["table.csv"]), ("withheld.csv", [])])
async def test_a_rerun_with_other_outputs_confirms_nothing(ours, runs, name, differing):
    runs.outputs = OUTPUTS | {name: b"other\n"}
    found = await answer_reruns.rerun_answer(ours.answer, {"visits.csv": ours.folder / "real.csv"}, ours.opening)
    assert (found.differing, found.is_same) == (differing, False)


def test_a_rerun_confirms_only_the_answer_that_it_has_repeated(ours, theirs):
    path = Path(shutil.copy(ours.folder / "answer.zip", "answer.zip"))
    with pytest.raises(BadBundle, match="replaced during the run"):
        answer_reruns.confirm_answer(path, theirs.answer.decision.text.digest)
    answer_reruns.confirm_answer(path, ours.answer.decision.text.digest)
    assert open_answer(path).confirmers == (ours.own.description.owner,)

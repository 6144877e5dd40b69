"""A bundle is found in what data archives deliver, and a reader can require its id and its results."""

import io
import json
import stat
import zipfile
from pathlib import Path

import pytest
from tests.support.terminal import cli_for
from tests.support.verification.bundle_specimens import (
    AUTHOR,
    NETWORK,
    Unseekable,
    cited,
    content_of,
    files_of,
    packed,
    relisted,
)

import quorate
from quorate.bundle import archives, command

SIGNED = files_of("signed")
REPOSITORY = {f"paper-main/results/study/{name}": content for name, content in SIGNED.items()}
REPOSITORY |= {"paper-main/codemeta.json": b"{}", "paper-main/latest": b"results"}
DOWNLOAD = {"study.zip": packed(SIGNED), "paper.pdf": b"%PDF", "data.zip": packed({"a.csv": b"1"})}


@pytest.fixture
def verify(capfd, monkeypatch, tmp_path):
    """Check a zip with both verifiers, which must agree."""
    monkeypatch.chdir(tmp_path)
    cli = cli_for(capfd, monkeypatch, tmp_path / "home")

    def check(data, *options, unpacks=False):
        Path("files.zip").write_bytes(data)
        if unpacks:
            zipfile.ZipFile(io.BytesIO(data)).extractall("files")
        name = "files" if unpacks else "files.zip"
        done = cli("verify", name, *options)
        assert command.main([name, *options]) == done.code
        assert capfd.readouterr().out.splitlines()[:1] == done.out.splitlines()[:1]
        return done

    return check


@pytest.mark.parametrize("unpacks", [False, True])
@pytest.mark.parametrize(("files", "inner"), [(DOWNLOAD, "study.zip"), (REPOSITORY, "results/study")])
def test_the_only_bundle_is_checked_and_named(verify, files, inner, unpacks):
    data = packed(files, modes={"paper-main/latest": stat.S_IFLNK}, stream=Unseekable())
    done = verify(data, "--signer", AUTHOR, unpacks=unpacks)
    assert (done.code, f"{inner}' inside was checked" in done.out.splitlines()[0]) == (0, True), done


def test_a_changed_inner_bundle_is_invalid(verify):
    assert verify(packed(DOWNLOAD | {"study.zip": packed(SIGNED | {"stdout": b"1"})})).code == 12


def test_a_bundle_among_the_data_never_stands_in_for_a_damaged_one(verify):
    damaged = {name: content for name, content in SIGNED.items() if name != "recipe.json"}
    assert verify(packed(damaged | {"in/old.zip": packed(SIGNED)}), "--signer", AUTHOR).code == 12


def test_a_bundle_without_its_documents_is_still_a_candidate(verify):
    gutted = {name: content for name, content in REPOSITORY.items() if not name.endswith("outcome.json")}
    assert "2 bundles" in verify(packed(gutted | DOWNLOAD)).err


def test_a_bundle_does_not_hide_a_damaged_receipt(capfd, monkeypatch, tmp_path):
    (tmp_path / "voted.zip").write_bytes(packed(files_of("voted")))
    (tmp_path / "job.json").touch()
    words = (str(tmp_path), "--network-id", NETWORK)
    assert (cli_for(capfd, monkeypatch, tmp_path / "home")("verify", *words).code, command.main(words)) == (12, 49)


def test_a_very_deep_path_is_refused(verify):
    assert "cannot unpack" in verify(packed(REPOSITORY | {f"paper-main/results/study/{'a/' * 600}b": b""})).err


def test_several_bundles_are_named(verify):
    done = verify(packed(DOWNLOAD | REPOSITORY))
    assert "2 bundles: paper-main/results/study, study.zip" in done.err


@pytest.mark.parametrize(
    "name", ["results", *(f"results/{top}/stdout" for top in ("study", "Study", "stu\x01dy", "study. ", "\u017ftudy"))]
)
def test_an_entry_that_would_change_the_unpacked_bundle_is_refused(verify, name):
    modes = {} if name not in ("results", "results/study/stdout") else {f"paper-main/{name}": stat.S_IFLNK}
    done = verify(packed(REPOSITORY | {f"paper-main/{name}": SIGNED["stdout"]}, modes=modes))
    assert "would be unpacked over it" in done.err


def test_inner_zips_are_limited(verify, monkeypatch):
    monkeypatch.setattr(archives, "INNER_BYTES_FREE", 0)
    assert "too large to search" in verify(packed({"a.zip": bytes(100_000)})).err


def test_large_files_in_the_archive_are_checked(verify):
    table = SIGNED["out/table.csv"]
    place = f"study.large/{content_of(table)['sha256'][:16]}-table.csv"
    files = {"study.zip": packed(relisted(SIGNED, "table.csv", beside=True)), place: table}
    (large,) = json.loads(verify(packed(files), "--json").out)["large_files"]
    assert (large["is_checked"], large["place"]) == (True, place)
    Path("files.zip").write_bytes(packed(files | {place: b"other"}))
    assert quorate.verify_bundle("files.zip").outcome == "invalid"


def test_an_id_names_one_version(verify):
    named = json.loads(verify(packed(SIGNED), "--json").out)["bundle"]
    assert verify(packed(SIGNED), "--id", named.upper()).code == 0
    assert verify(packed(cited()), "--id", named).code == 12
    assert quorate.verify_bundle("files.zip", bundle_id=named).outcome == "invalid"
    for short in ("", named[:16]):
        assert verify(packed(SIGNED), "--id", short).code not in (0, 11, 12)


def test_has_finds_a_result_by_its_bytes(verify):
    Path("fig2.svg").write_bytes(SIGNED["out/figure.svg"])
    Path("table.csv").write_bytes(SIGNED["in/visits.csv"])
    said = verify(packed(cited()), "--has", "fig2.svg").out
    assert "step 1 (study.py) wrote figure.svg; code: study.py; data: visits.csv" in said
    done = verify(packed(cited()), "--has", "table.csv")
    assert (done.code, "its table.csv has other bytes" in done.out) == (12, True)
    assert quorate.verify_bundle("files.zip", has=[Path("fig2.svg")]).has[0].outputs == ("out/figure.svg",)


@pytest.mark.parametrize(
    ("name", "data"), [("a.zip", packed({"README.md": b"a"})), ("a.tar.gz", b"\x1f\x8b")], ids=["zip", "tar"]
)
def test_another_archive_is_not_called_invalid(capfd, monkeypatch, tmp_path, name, data):
    (tmp_path / name).write_bytes(data)
    assert "nothing was judged" in cli_for(capfd, monkeypatch, tmp_path / "home")("verify", str(tmp_path / name)).err

"""The files that a reader passes beside a bundle: a download that contains it, a list of keys, and a result."""

import base64
import zipfile
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.scripts import write
from tests.support.verification.bundle_specimens import files_of, forged, packed, ssh_fields, with_withheld_output

from quorate.bundle import archives
from quorate.bundle.format import RunOutcome, sha256_of
from quorate.bundle.sources import match_result
from quorate.bundle.trusted_keys import parse_key_file, read_trusted_keys
from quorate.errors import BadBundle, InvalidField, UnreadableFile

SIGNED = files_of("signed")
KEY = "ssh-ed25519 " + base64.b64encode(ssh_fields(b"ssh-ed25519", bytes(32))).decode()
NOW = datetime(2026, 6, 1, tzinfo=UTC)


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def find_inner(name):
    with archives.find_bundle(Path(name)) as found:
        return found.inner


@pytest.mark.parametrize("rest", ["recipe.json", "signatures/0123456789abcdef.json"])
def test_a_damaged_unpacked_bundle_is_not_replaced_by_one_among_its_data(rest):
    write({f"study/{rest}": "", "study/in/earlier.zip": packed(SIGNED)})
    assert find_inner("study") == ""


def test_a_directory_is_searched_completely_or_not_at_all(monkeypatch):
    monkeypatch.setattr(archives, "ENTRIES_MAX", 1)
    write({"paper/study.zip": packed(SIGNED), "paper/.git/HEAD": ""})
    assert find_inner("paper") == "study.zip"
    write({"paper/README": ""})
    with pytest.raises(UnreadableFile, match="too many files"):
        find_inner("paper")


def test_a_zip_inside_a_bundle_is_no_second_candidate():
    write({f"paper/study/{name}": content for name, content in (SIGNED | {"in/a.zip": packed(SIGNED)}).items()})
    assert find_inner("paper") == "study"


def test_a_damaged_download_is_not_blamed_on_the_author():
    download = packed({"README": b"", "study.zip": b"the content"}, zipfile.ZIP_STORED)
    write({"paper.zip": download.replace(b"the content", b"the c0ntent")})
    with pytest.raises(UnreadableFile, match="the archive is damaged"):
        find_inner("paper.zip")


@pytest.mark.parametrize(
    ("option", "is_trusted"),
    [
        ('namespaces="git,quo*"', True),
        ('namespaces="git"', False),
        ('namespaces="*,!quorate"', False),
        ('valid-after="20260601Z",valid-before="20260601Z"', True),
        ('valid-after="20260602Z"', False),
        ('valid-before="20260531Z"', False),
        ("cert-authority", False),
    ],
)
def test_a_key_is_trusted_only_within_its_options(option, is_trusted):
    assert bool(parse_key_file(f"ada {option} {KEY}", "keys", NOW).names) == is_trusted


@pytest.mark.parametrize(
    "text",
    [
        "# only a comment",
        f"@revoked {KEY}",
        f"!ada {KEY}",
        f"cert-authority {KEY}",
        f'namespaces="git" {KEY}',
        f'ada valid-before="soon" {KEY}',
        KEY.replace("ed25519", "rsa"),
        KEY[:-4],
    ],
    ids=lambda text: text[:20],
)
def test_a_file_without_valid_keys_is_refused(text):
    with pytest.raises(InvalidField):
        parse_key_file(text, "keys", NOW)


def test_a_shortened_fingerprint_is_refused():
    assert read_trusted_keys("SHA256:" + "a" * 43).names
    with pytest.raises(InvalidField, match="an SSH fingerprint or a file"):
        read_trusted_keys("SHA256:" + "a" * 42)


def test_the_printed_output_is_a_result():
    write({"printed": SIGNED["stdout"]})
    outcome = msgspec.json.decode(SIGNED["outcome.json"], type=RunOutcome)
    assert match_result(Path("printed"), outcome).outputs == ("stdout",)


@pytest.mark.parametrize("content", [b"", b"salt and data"])
def test_neither_empty_output_nor_a_salted_digest_matches_a_file(content):
    files = with_withheld_output(forged(SIGNED, {"stdout": b""}), sha256=sha256_of(b"salt and data"))
    write({"figure": content})
    with pytest.raises(BadBundle, match="none of its public results"):
        match_result(Path("figure"), msgspec.json.decode(files["outcome.json"], type=RunOutcome))

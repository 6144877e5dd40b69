"""`quorate verify` on good, repacked and damaged bundles."""

import json
import os
import shutil
import subprocess
import tracemalloc
import zipfile
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest
from msgspec.structs import replace
from securesystemslib.dsse import Envelope
from securesystemslib.exceptions import VerificationError
from securesystemslib.signer import SSlibKey
from tests.support.long_mode import FRESH, sample
from tests.support.terminal import cli_for
from tests.support.verification.bundle_specimens import (
    AUTHOR,
    FROZEN,
    NETWORK,
    READER,
    STRANGER,
    files_of,
    forged,
    in_webassembly,
    packed,
    signature_of,
    specimens,
    step,
    with_longer_stream,
)

from quorate.bundle import listing, receipts
from quorate.bundle.format import SIGNATURES
from quorate.bundle.job_values import find_runtime
from quorate.bundle.reader import Bundle, open_bundle
from quorate.bundle.verify import ReaderTrust, verify_bundle
from quorate.bundle.writer import add_evidence, write_bundle
from quorate.crypto.did import parse_did_key
from quorate.errors import BadBundle, OtherVersion
from quorate.receipt.parsed_receipt import ParsedReceipt

pytestmark = pytest.mark.slow


EXIT_CODES = {"valid": 0, "unauthenticated": 11, "invalid": 12, "OtherVersion": 49}
FROZEN_IDS = {
    "signed": "217749ddaaaf9bb0a057936c59ddd4072ced381d8a72962e295fcfce9c757a49",
    "voted-public": "c396b800aa70ed6c1644cf36c463c2f247f6e78a2f9662db5a7c8772ab1a5296",
    "voted": "ecb8411ddfa5e545af09be93f4b4318846f97f8898ba596194d514b0d2dbfe5d",
    "withheld": "517ea5fcf859965e7400eae63dd247b48c73c91b4f27e380a267147c421cecc9",
}


@pytest.fixture
def cli(capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    return cli_for(capfd, monkeypatch, tmp_path / "home")


@pytest.fixture
def folder(tmp_path):
    shutil.unpack_archive(FROZEN / "signed.zip", tmp_path / "study")
    return tmp_path / "study"


@pytest.mark.parametrize("name", specimens())
def test_each_specimen_gets_its_verdict(name, cli, tmp_path):
    specimen = specimens()[name]
    (tmp_path / "study.zip").write_bytes(specimen.data)
    options = [word for did in specimen.signers for word in ("--signer", did)]
    done = cli("verify", "study.zip", *options, *(["--network-id", specimen.network] if specimen.network else []))
    assert done.code == EXIT_CODES[specimen.outcome], done
    assert specimen.said in done.out.partition("\n")[0]


@pytest.mark.parametrize("name", FROZEN_IDS)
def test_the_frozen_examples_stay_valid(name):
    report = verify_bundle(FROZEN / f"{name}.zip", ReaderTrust([AUTHOR]))
    assert (report.outcome, report.bundle) == ("valid", FROZEN_IDS[name])


def test_it_lists_code_data_outputs_and_signers(cli):
    done = cli("verify", str(FROZEN / "voted.zip"), "--network-id", NETWORK)
    lines = " ".join(done.out.split())
    assert "code study.py data visits.csv" in lines
    assert "2 files: figure.svg, table.csv" in lines
    assert f"{AUTHOR} exported it" in lines
    assert "data     visits.csv (withheld)" in cli("verify", str(FROZEN / "withheld.zip")).out


def test_no_code_is_left_out_of_the_list_and_no_name_steers_the_terminal(cli, tmp_path):
    code = {f"in/m{number}.py": b"" for number in range(40)} | {"in/tool": b"#!/bin/sh", "in/.packages/six.py": b""}
    files = forged(files_of("signed"), code, lambda recipe: recipe.update(arguments=["\x1b[8m\u202e"]))
    (tmp_path / "study.zip").write_bytes(packed(files))
    out = cli("verify", "study.zip").out
    listed = out.partition("\ncode")[2].partition("\ndata")[0].replace(",", " ").split()
    assert {name.removeprefix("in/") for name in code} < set(listed)
    assert out.replace("\n", "").isprintable()


def test_options_for_other_files_are_refused(cli):
    assert cli("verify", str(FROZEN / "signed.zip"), "--log-key", "x").code == 28
    assert "not the did:key" in cli("verify", str(FROZEN / "signed.zip"), "--signer", AUTHOR[:-1]).err
    assert cli("verify").code == 2
    assert cli("verify", __file__, "--signer", AUTHOR).code == 28
    assert cli("verify", "--page", "page.html", "--network-id", NETWORK).code == 28


@pytest.mark.parametrize(
    ("changes", "outcome"),
    [
        ({"outcome": "valid_simulated"}, "valid_simulated"),
        ({"outcome": "unauthenticated", "settled": False}, "unauthenticated"),
        ({"outcome": "invalid", "line": "INVALID: a false history"}, "invalid"),
    ],
)
def test_a_named_network_gives_no_more_than_its_receipt(changes, outcome):
    trust = ReaderTrust([AUTHOR], bytes.fromhex(NETWORK), True, lambda receipt, report: replace(report, **changes))
    assert verify_bundle(FROZEN / "voted.zip", trust).outcome == outcome


@pytest.mark.parametrize(
    ("changes", "said"),
    [({"dependencies": (bytes(32),)}, "further files"), ({"given": ("clock",)}, "other inputs")],
)
def test_a_job_with_more_or_less_than_the_recipe_is_refused(changes, said):
    with open_bundle(FROZEN / "voted.zip") as bundle:
        core = ParsedReceipt(receipts.read_receipt(bundle, *bundle.receipts)[0]).job.core
        assert receipts._compare_terms(bundle, core) == ""
        assert receipts._compare_terms(bundle, replace(core, program=replace(core.program, **changes))) == said


def test_a_step_without_a_suffix_is_code_and_shows_its_interpreter(tmp_path):
    files = forged(files_of("signed"), {"in/tool": b"echo"}, step(kind="shell", path="tool"))
    (tmp_path / "study.zip").write_bytes(packed(files))
    report = verify_bundle(tmp_path / "study.zip")
    assert (report.steps, [file.path for file in report.code]) == (("bash tool",), ["study.py", "tool"])


def test_signers_at_the_same_moment_lose_nothing(tmp_path):
    files = forged(files_of("signed"), {"out/noise": Random(1).randbytes(2**20)})
    write_bundle(path := tmp_path / "study.zip", files)
    bundle_id, signature = verify_bundle(path).bundle, signature_of(files, "reran")
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda count: add_evidence(path, bundle_id, SIGNATURES, signature + b" " * count), range(4)))
    assert len(verify_bundle(path).signers) == 5


def test_another_dsse_library_verifies_the_signatures():
    files = files_of("signed")
    envelopes = [json.loads(content) for name, content in files.items() if name.startswith(SIGNATURES)]
    assert {envelope["signatures"][0]["keyid"] for envelope in envelopes} == {AUTHOR, READER}
    for plain in envelopes:
        did = plain["signatures"][0]["keyid"]
        key = SSlibKey(did, "ed25519", "ed25519", {"public": parse_did_key(did).ed25519.hex()})
        envelope = Envelope.from_dict(plain)
        assert envelope.verify([key], 1) == {did: key}
        envelope.payload += b" "
        with pytest.raises(VerificationError):
            envelope.verify([key], 1)


def test_a_folder_is_checked_like_a_zip(folder):
    assert verify_bundle(folder).bundle == FROZEN_IDS["signed"]
    (folder / "in/visits.csv").rename(folder.parent / "visits.csv")
    assert "in/visits.csv: the file is missing" in verify_bundle(folder).line
    (folder / "in/visits.csv").symlink_to(folder.parent / "visits.csv")
    assert "is a link" in verify_bundle(folder).line
    (folder / "in/visits.csv").unlink()
    os.mkfifo(folder / "in/visits.csv")
    assert "is a link or a device" in verify_bundle(folder).line


def test_git_on_windows_keeps_the_line_endings(folder, tmp_path):
    def clone(name):
        git = ["git", "-c", "core.autocrlf=true", "-c", "user.name=a", "-c", "user.email=a@example.org"]
        for words in (["init"], ["add", "-A"], ["commit", "-m", name], ["clone", ".", tmp_path / name]):
            subprocess.run([*git, *words], cwd=folder, check=True, capture_output=True)
        return verify_bundle(tmp_path / name, ReaderTrust([AUTHOR]))

    assert clone("kept").outcome == "valid"
    (folder / ".gitattributes").unlink()
    assert "line endings, probably from git" in clone("converted").line


@pytest.mark.parametrize("form", ["folder", "repacked by Finder"])
def test_a_signature_is_added_and_a_bad_one_is_not(form, tmp_path):
    path = tmp_path / "study.zip"
    path.write_bytes(specimens().get(form, specimens()["repacked stored"]).data)
    if form == "folder":
        shutil.unpack_archive(path, path := tmp_path / "study")
    with open_bundle(path) as bundle:
        files = {name: bundle.read(name) for name in bundle.contents}
    with pytest.raises(BadBundle, match="another recipe"):
        add_evidence(path, bundle.id, SIGNATURES, signature_of(files_of("signed")))
    with pytest.raises(BadBundle, match="replaced by another"):
        add_evidence(path, "0" * 64, SIGNATURES, signature_of(files, "reran"))
    add_evidence(path, bundle.id, SIGNATURES, signature_of(files, "reran"))
    report = verify_bundle(path, ReaderTrust([STRANGER]))
    assert (report.outcome, report.bundle, [one.action for one in report.signers]) == (
        "valid",
        bundle.id,
        ["made", "reran"],
    )
    assert not list(tmp_path.glob(".*"))


def test_a_file_that_changes_after_the_check_is_not_used(folder):
    with open_bundle(folder) as bundle:
        (folder / "in/study.py").write_text("print('other')")
        with pytest.raises(BadBundle, match="changed while"):
            bundle.read_inputs()


def test_bombs_and_large_files_need_little_memory(tmp_path):
    large = forged(files_of("signed"), {"out/zeros": bytes(40 << 20)})
    write_bundle(tmp_path / "large.zip", large)
    large = forged(large, {"out/zeros": b""})
    (tmp_path / "lying.zip").write_bytes(with_longer_stream(large, "out/zeros", bytes(40 << 20)))
    del large
    tracemalloc.start()
    try:
        assert verify_bundle(tmp_path / "large.zip").outcome == "unauthenticated"
        assert "is damaged" in verify_bundle(tmp_path / "lying.zip").line
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()


def test_the_number_of_entries_is_limited(tmp_path, folder, monkeypatch):
    files = files_of("signed")
    for path in (FROZEN / "signed.zip", folder):
        count = len(files) if path.is_file() else len(list(folder.rglob("*")))
        monkeypatch.setattr(listing, "ENTRIES_MAX", count)
        assert verify_bundle(path).outcome == "unauthenticated"
        monkeypatch.setattr(listing, "ENTRIES_MAX", count - 1)
        assert "too many files" in verify_bundle(path).line


def test_no_changed_byte_of_a_zip_gives_another_valid_bundle(tmp_path):
    """Dates, modes and other bytes that no file depends on may change."""
    dice, path = Random(FRESH), tmp_path / "study.zip"
    data = packed(files_of("signed"), dice.choice([zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED]))
    for _ in range(sample(600, large=20_000)):
        changed = bytearray(data)
        for place in dice.sample(range(len(data) - dice.choice([900, len(data)]), len(data)), dice.choice([1, 1, 3])):
            changed[place] = dice.choice([0, 255, changed[place] ^ 1, dice.randrange(256)])
        path.write_bytes(changed)
        report = verify_bundle(path, ReaderTrust([AUTHOR, READER]))
        assert report.outcome == "invalid" or report.bundle == FROZEN_IDS["signed"]


def test_no_value_in_a_signed_recipe_raises_another_error(tmp_path):
    dice, path = Random(FRESH), tmp_path / "study.zip"
    values = [None, True, -1, 0, 2**62, 1.5, "", "/", "..", "a\nb", "é" * 2000, "9" * 19, [], [""], [[]], {}, "=", "-m"]

    def damage(recipe):
        holder = recipe
        while isinstance(holder[key := dice.choice(keys_of(holder))], dict | list) and holder[key]:
            if dice.random() < 0.1:
                break
            holder = holder[key]
        holder[key] = dice.choice(values)

    outcomes = set()
    for _ in range(sample(300, large=10_000)):
        path.write_bytes(packed(forged(files_of("signed"), edit=damage)))
        try:
            outcomes.add(verify_bundle(path).outcome)
        except OtherVersion:
            continue
    assert outcomes == {"invalid", "unauthenticated"}


def keys_of(holder):
    return list(holder) if isinstance(holder, dict) else range(len(holder))


def test_a_job_in_webassembly_with_another_clock_or_runtime_is_refused():
    with open_bundle(FROZEN / "voted.zip") as voted:
        core = ParsedReceipt(receipts.read_receipt(voted, *voted.receipts)[0]).job.core
    bundle = Bundle.in_memory(in_webassembly(files_of("voted")), FROZEN)
    core = replace(core, program=find_runtime(bundle.recipe.runtime).program, started_ms=bundle.recipe.clock_ms)
    assert receipts._compare_terms(bundle, core) == ""
    assert receipts._compare_terms(bundle, replace(core, started_ms=core.started_ms + 1)) == "another clock"
    other = replace(core.program, digest=bytes(32))
    assert receipts._compare_terms(bundle, replace(core, program=other)) == "another runtime"

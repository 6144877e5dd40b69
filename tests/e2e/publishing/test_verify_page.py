"""`verify.html`: its checker agrees with Python in Node, and the page shows a bundle safely in Chromium."""

import base64
import io
import json
import runpy
import shutil
import subprocess
import zipfile
from random import Random

import pytest
from tests.support import typescript
from tests.support.long_mode import sample
from tests.support.repository import ROOT
from tests.support.verification import bundle_specimens
from tests.support.verification.bundle_specimens import AUTHOR, NETWORK, STRANGER, files_of, forged, packed, specimens
from tests.support.verification.verify_page import (
    await_outcome,
    choose,
    enter,
    launch_chromium,
    open_all_files,
    open_page,
    png_of,
)

from quorate.bundle.format import RELEASE_RECORD, decode_recipe, sha256_of
from quorate.bundle.job_values import build_input, build_lock
from quorate.bundle.signatures import STATEMENT_TYPE
from quorate.bundle.ssh_signatures import fingerprint_of
from quorate.bundle.verify import ReaderTrust, verify_bundle
from quorate.bundle.wasm_starter import _parse_literal
from quorate.errors import BadBundle, InvalidField, UnreadableFile
from quorate.files.zip_archives import DamagedEntry, ZipReader
from quorate.model.serialization import codec
from quorate.texts.signed import SignedText, TextSignature

pytestmark = pytest.mark.slow
BUILD = runpy.run_path(str(ROOT / "scripts/verify_page.py"))
PAGE = BUILD["PAGE"]
SEED = 1
PUBLIC_KEY = f"ssh-ed25519 {base64.b64encode(bundle_specimens.SSH_KEY).decode()}"
SCRIPT = "<img src=x onerror=alert(1)><script>alert(2)</script>"


@pytest.fixture(scope="module")
def in_node():
    typescript.build()
    return lambda name, given: typescript.in_node("bundles", name, given)


def encode(data):
    return base64.b64encode(data).decode()


def test_the_committed_page_is_built_from_the_sources(in_node):
    is_current = BUILD["build_page"]() == PAGE.read_text("utf-8")
    assert is_current, "run make page"
    assert "@noble/curves" in PAGE.read_text("utf-8").partition("Permission is hereby granted")[0]


def test_every_specimen_gets_the_verdict_of_the_command(in_node, tmp_path):
    cases = [{"zip": encode(one.data), "signers": one.signers, "network": one.network} for one in specimens().values()]
    answers = in_node("judgeBundles", {"facts": BUILD["collect_facts"](), "cases": cases})
    found = dict(zip(specimens(), answers, strict=True))
    assert {name: said for name, said in found.items() if said["outcome"] != specimens()[name].outcome} == {}
    for name in ("line endings of in/visits.csv", "Git LFS", "bomb", "wheel with .pth", "voted with other table"):
        assert specimens()[name].said in found[name]["reason"]
    assert "NOT CHECKED: 3 large files" in found["voted with large files"]["reason"]
    for name in (
        "withheld",
        "webassembly",
        "repacked by Finder",
        "voted with large files",
        "report",
        "remarks",
        "withheld .jl in format 1",
        "code named like a setting",
    ):
        (tmp_path / "bundle.zip").write_bytes(specimens()[name].data)
        report = verify_bundle(tmp_path / "bundle.zip")
        assert (found[name]["id"], found[name]["code"]) == (report.bundle, [file.path for file in report.code])


def judge_with_both(in_node, folder, cases):
    """Return the outcome of each pair of a zip and a key file, after checking that Python and the page agree."""
    outcomes = []
    for data, keys in cases:
        (folder / "bundle.zip").write_bytes(data)
        (folder / "keys").write_text(keys)
        try:
            trust = ReaderTrust([str(folder / "keys")] if keys else [])
            outcomes.append(verify_bundle(folder / "bundle.zip", trust).outcome)
        except (InvalidField, UnreadableFile) as fault:
            outcomes.append(type(fault).__name__)
    given = [{"zip": encode(data), "keys": keys} for data, keys in cases]
    found = in_node("judgeBundles", {"facts": BUILD["collect_facts"](), "cases": given})
    assert [one["outcome"] for one in found] == outcomes
    return outcomes


def sign_with_openssh(key, kind):
    """Return a bundle that a new key has signed, one with a changed signature, and the public key."""
    subprocess.run(["ssh-keygen", "-q", "-N", "", "-f", key, "-t", *kind.split()], check=True)
    public = key.with_suffix(".pub").read_text()
    files = bundle_specimens.cited()
    text = SignedText(STATEMENT_TYPE, base64.b64decode(json.loads(bundle_specimens.signature_of(files))["payload"]))
    command = ["ssh-keygen", "-q", "-Y", "sign", "-n", "quorate", "-f", key]
    blob = base64.b64decode(subprocess.check_output(command, input=text.signed_bytes()).split(b"-----")[2])
    keyid = fingerprint_of(base64.b64decode(public.split()[1]))
    envelopes = (text.with_signature(TextSignature(keyid, sig)) for sig in (blob, blob[:-4] + bytes(4)))
    return *(packed(bundle_specimens.with_evidence(files, "signatures/", one.to_bytes())) for one in envelopes), public


@pytest.mark.parametrize("kind", ["ed25519", "rsa -b 1024", "rsa -b 2048", "ecdsa", "ecdsa -b 384", "ecdsa -b 521"])
def test_signatures_of_openssh_get_the_verdict_of_the_command(in_node, page, tmp_path, monkeypatch, kind):
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    signed, changed, public = sign_with_openssh(tmp_path / "key", kind)
    outcomes = judge_with_both(in_node, tmp_path, [(signed, public), (changed, public)])
    assert outcomes == ["invalid" if "1024" in kind else "valid", "invalid"]
    assert (choose(page, signed) == "invalid") == ("1024" in kind)


def test_allowed_signers_are_read_as_the_command_reads_them(in_node, tmp_path):
    starts = {
        "valid": [
            "",
            "# note\r\nann",
            '"Ann B" namespaces="git,q*"',
            "ann valid-after=20200101,valid-before=29990101Z",
        ],
        "invalid": [
            'ann namespaces="git"',
            'ann namespaces="*,!quorat?"',
            "ann cert-authority",
            "ann valid-before=202001011200",
            "ann valid-after=29990101",
        ],
        "InvalidField": ["@revoked", 'namespaces="git"', "ann valid-after=20200230", "ann valid-after=x", "#", "x\n"],
    }
    cases = [(specimens()["made with SSH"].data, f"{start} {PUBLIC_KEY}") for some in starts.values() for start in some]
    assert judge_with_both(in_node, tmp_path, cases) == [outcome for outcome, some in starts.items() for _ in some]


def test_archives_get_the_verdict_of_the_command(in_node, tmp_path):
    signed = files_of("signed")
    repository = {f"main/study/{name}": data for name, data in signed.items()} | {"main/README": b"x"}
    link = 0o120777
    exchanged = bundle_specimens.relisted(files_of("voted-large"), "tables/b.csv", sha256=sha256_of(b"9,9\n"))
    large = {
        f"a.large/{name_large(path, data)}": data
        for path, data in [*bundle_specimens.LARGE_FILES.items(), ("b.csv", b"9,9\n")]
    }
    zips = {
        "unauthenticated": [
            packed({"a.zip": packed(signed), "data.zip": packed({"a": b""})}),
            packed(repository, modes={"main/README": link}),
            packed({"a.zip": packed(files_of("voted-large"))} | large),
            packed({"a.zip": packed(exchanged)}),
        ],
        "invalid": [
            packed({"a.zip": packed(signed)[:-30]}),
            packed(repository | {"main/study/stdout": b""}),
            packed({"a.zip": packed(exchanged)} | large),
        ],
        "UnreadableFile": [
            packed(repository, modes={"main/study/stdout": link}),
            packed(repository | {"main/STUDY/stdout": b""}),
            packed({"a.zip": bytes(20 << 20)}),
        ],
    }
    cases = [(data, "") for some in zips.values() for data in some]
    assert judge_with_both(in_node, tmp_path, cases) == [outcome for outcome, some in zips.items() for _ in some]


def name_large(path, data):
    return f"{sha256_of(data)[:16]}-{path.rpartition('/')[2]}"


@pytest.mark.parametrize("make", [bundle_specimens.with_remarks, bundle_specimens.with_source])
def test_a_lock_with_builds_is_rebuilt_to_the_same_bytes(in_node, make):
    """No specimen with builds has a receipt, which would commit to these bytes."""
    recipe = make()["recipe.json"]
    expected = codec.encode(build_lock(decode_recipe(recipe).runtime))
    assert in_node("digestLock", recipe.decode()) == sha256_of(expected)


def test_the_starter_of_webassembly_is_rebuilt_to_the_same_bytes(in_node):
    """No specimen in WebAssembly has a receipt, which would commit to these bytes."""
    recipe = bundle_specimens.in_webassembly(files_of("signed"))["recipe.json"]
    expected = codec.encode(build_input(decode_recipe(recipe), {}, b"", 1))
    assert in_node("digestInput", {"facts": BUILD["collect_facts"](), "recipe": recipe.decode()}) == sha256_of(expected)


@pytest.mark.parametrize(
    "edit",
    [
        bundle_specimens.setting(later_starts=[bundle_specimens.START, {"seed": None, "clock_ms": 0}]),
        bundle_specimens.add_tree,
    ],
    ids=["seeds", "tree"],
)
def test_the_fields_of_format_4_are_rebuilt_to_the_same_bytes(in_node, edit):
    """No specimen with later seeds or a tree has a receipt, which would commit to these bytes."""
    recipe = bundle_specimens.forged(bundle_specimens.reported(files_of("signed"), number=4), edit=edit)["recipe.json"]
    expected = codec.encode(build_input(decode_recipe(recipe), {}, b"", 1))
    assert in_node("digestInput", {"facts": BUILD["collect_facts"](), "recipe": recipe.decode()}) == sha256_of(expected)


def mutate(original, alphabet, draw):
    """Replace, insert or remove a few items of a text or of bytes."""
    for _ in range(draw.choice((1, 1, 1, 2, 3))):
        place, inserted = draw.randrange(len(original)), draw.choice(alphabet)
        removed = draw.choice((0, len(inserted), len(inserted), len(inserted), 1))
        original = original[:place] + inserted + original[place + removed :]
    return original


def unpack_in_python(data):
    try:
        archive = ZipReader(io.BytesIO(data), 100, 2**20, lambda *said: BadBundle(str(said)))
        return {name: sha256_of(*archive.blocks(name)) for name in archive.sizes}
    except (BadBundle, DamagedEntry):
        return None


def with_zip64(files, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(zipfile, "ZIP64_LIMIT", 1)
        return packed(files, zipfile.ZIP_STORED)


def test_a_mutated_zip_is_refused_or_has_the_files_that_python_finds(in_node, monkeypatch):
    files = {"a.txt": b"text " * 20, "d/größe": b"1", "empty": b""}
    plain = packed(files)
    originals = [plain, packed(files, zipfile.ZIP_STORED), packed(files, stream=bundle_specimens.Unseekable())]
    originals += [with_zip64(files, monkeypatch), bundle_specimens.without_utf8_flags(plain)]
    draw = Random(SEED)
    alphabet = [b"", b"\xff" * 4, bytes(4), *(bytes([byte]) for byte in (0, 1, 8, 20, 45, 0x80, 0xFF))]
    zips = [mutate(draw.choice(originals), alphabet, draw) for _ in range(sample(600, large=20_000))]
    answers = in_node("unpackZips", [encode(data) for data in (*originals, *zips)])
    assert answers[: len(originals)] == [{name: sha256_of(data) for name, data in files.items()}] * len(originals)
    accepted = [(data, found) for data, found in zip(zips, answers[len(originals) :], strict=True) if found is not None]
    assert 0 < len(accepted) < len(zips)
    assert [data for data, found in accepted if found != unpack_in_python(data)] == []


def describe_literal(value):
    """Raises BadBundle for what no setting can be, because the page refuses that while it reads."""
    if value is None or isinstance(value, str):
        return value and "".join(one + "\ufffd" * ("\ud800" <= one <= "\udfff") for one in value)
    if isinstance(value, dict) and all(isinstance(key, str) for key in value):
        return {"dict": [list(map(describe_literal, pair)) for pair in value.items()]}
    if isinstance(value, list | tuple):
        items = list(map(describe_literal, value))
        return items if isinstance(value, list) else {"tuple": items}
    if isinstance(value, int | bytes):
        return {"int": str(value)} if isinstance(value, int) else {"bytes": list(value)}
    raise BadBundle("a set, or a key that is not a string")


def read_literal_in_python(text):
    try:
        return [describe_literal(_parse_literal(text))]
    except BadBundle:
        return None


@pytest.mark.filterwarnings("ignore:invalid escape sequence")
def test_a_mutated_literal_is_read_as_python_reads_it(in_node):
    values = [{"a": ("it's", "a \"b'", "\\\n\0é€😀"), "b": (-10,)}, [b"\xff'", (), None, {}, 0], [[[[["\ud83d"]]]]]]
    originals = [ascii(value) for value in values]
    alphabet = [*"'\"\\()[]{},: -0b1xu\té", "", ", ", "None", "'a'", "\\x41", "\\ude00", "[]", "True"]
    draw = Random(SEED)
    texts = originals + [mutate(draw.choice(originals), alphabet, draw) for _ in range(sample(3000, large=100_000))]
    answers = dict(zip(texts, in_node("readLiterals", texts), strict=True))
    assert all(answers[text] for text in originals)
    assert [text for text, found in answers.items() if found != read_literal_in_python(text)] == []


@pytest.fixture(scope="module")
def browser():
    with launch_chromium() as launched:
        yield launched


@pytest.fixture
def page(browser):
    with open_page(browser) as opened:
        yield opened


def test_the_page_is_green_only_for_those_whom_the_reader_names(page):
    assert choose(page, specimens()["voted"].data) == "unauthenticated"
    assert enter(page, "#signers", "") == ("unauthenticated", False)
    assert enter(page, "#network", NETWORK) == ("valid", True)
    assert enter(page, "#signers", AUTHOR[:-1]) == ("unauthenticated", False)
    assert enter(page, "#signers", STRANGER) == ("invalid", False)
    assert enter(page, "#signers", "") == ("valid", True)
    assert "RESAMPLES" in page.inner_text("#contents")
    assert page.locator("th").all_inner_texts()[:2] == ["age", "visits"]
    assert choose(page, specimens()["voted with other table"].data) == "invalid"
    assert (page.locator(".good").count(), page.inner_text("#contents")) == (0, "")
    assert choose(page, specimens()["newer format"].data) == "other_version"
    assert choose(page, packed({RELEASE_RECORD: b"{}"})) == "unreadable"
    assert "Use quorate verify." in page.inner_text("body")


def test_the_reader_can_name_an_id_or_ssh_keys(page, tmp_path):
    (tmp_path / "study.zip").write_bytes(data := specimens()["reran with SSH"].data)
    choose(page, data)
    assert "The Example Group (ORCID 0000-0000-0000-000X)" in page.inner_text("#contents")
    assert enter(page, "#bundle-id", "0" * 64) == ("invalid", False)
    assert enter(page, "#bundle-id", verify_bundle(tmp_path / "study.zip").bundle.upper()) == ("valid", True)
    assert enter(page, "#keys", PUBLIC_KEY[:-4]) == ("unauthenticated", False)
    (tmp_path / "keys").write_text(f"ann@example.org {PUBLIC_KEY}\n", "utf-16")
    page.set_input_files("#key-file", tmp_path / "keys")
    page.wait_for_selector("#verdict[data-outcome=valid]")
    assert "ann@example.org only reran it" in page.inner_text("#verdict")


def test_the_page_finds_a_bundle_in_an_archive_or_offers_a_choice(page):
    archive = {"paper.pdf": b"%PDF", "a.zip": packed(files_of("signed"))}
    assert choose(page, packed(archive)) == "unauthenticated"
    assert 'Only the bundle "a.zip" inside was checked' in page.inner_text("#verdict")
    assert choose(page, packed(archive | {"b.zip": specimens()["bad signature"].data})) == "several"
    page.click("button:has-text('b.zip')")
    assert await_outcome(page) == "invalid"
    assert [choose(page, data) for data in (b"%PDF", packed({"paper.pdf": b""}))] == ["no_bundle"] * 2
    assert choose(page, b'{"format": "quorate receipt 1"}', "receipt.json") == "no_bundle"
    assert "receipt of a job, check it with the command quorate verify" in page.inner_text("#verdict")


def test_large_files_are_not_checked_until_the_reader_chooses_them(page, tmp_path):
    assert choose(page, specimens()["voted with large files"].data) == "unauthenticated"
    assert "NOT CHECKED: 3 large files" in page.inner_text("#verdict")
    for path, data in bundle_specimens.LARGE_FILES.items():
        (tmp_path / name_large(path, data)).write_bytes(data)
    copies = list(tmp_path.iterdir())
    page.set_input_files("#large", copies)
    page.wait_for_selector("#verdict:has-text('NOT CHECKED: 1 large file')")
    tags = page.locator(".card:has(h2:text('Large files')) .tag")
    assert tags.all_text_contents() == ["Checked", "Checked", "Not checked"]
    copies[0].write_bytes(copies[0].read_bytes()[:-1] + b"?")
    page.set_input_files("#large", copies[0])
    page.wait_for_selector("#verdict[data-outcome=invalid]")


def test_the_page_shows_the_outcome_of_the_plain_run(page):
    choose(page, packed(bundle_specimens.reported(files_of("signed"), warnings=["plain run: it differs in a.txt"])))
    shown = page.inner_text("#contents").lower()
    assert ("it differs in a.txt" in shown, "plain run: " in shown, "no comparison" in shown) == (True, False, False)
    choose(page, specimens()["report"].data)
    assert "records no comparison with a run without Quorate" in page.inner_text("#contents")


def test_the_page_shows_the_report_of_the_author(page):
    choose(page, specimens()["report"].data)
    assert "The author withheld 1 result." in page.inner_text("#verdict")
    assert "processes that failed" in page.inner_text("#verdict")
    page.click("summary:has-text('Standard error')")
    await_outcome(page)
    page.wait_for_selector("text=<b>3</b> rows dropped")
    cards = {card.locator("h2").first.inner_text(): card for card in page.locator("#contents .card").all()}
    names = {title: card.locator(".name").all_inner_texts() for title, card in cards.items()}
    assert names["The author's report"][1:] == ["fit.csv", "visits.csv", "notes.py", "scan.tif", "Standard error"]
    assert names["The author's report"][0].startswith("Rscript fit.R<U+000A>")
    assert (names["Code"], names["Data"]) == (["study.py"], ["fit.csv", "visits.csv"])
    assert cards["Results"].locator(".tag").all_text_contents() == ["Equals an input", "Withheld"]
    assert "quorate rerun study.zip --opening FILE" in page.inner_text("body")
    choose(page, packed(bundle_specimens.reported(files_of("signed"))))
    report = page.locator("#contents .card", has_text="The author's report")
    assert report.locator("h3").all_inner_texts() == ["Plain run"]
    assert "records no comparison" in report.inner_text()


def test_the_page_shows_builds_changed_versions_and_substitutes(page):
    choose(page, specimens()["remarks"].data)
    page.click("summary:has-text('1 more package')")
    for said in (
        f"Fit\t1.0-2\tBuilt from source: GitHub ann/tools/pkg at {'c' * 40}",
        "limma\t1.0-2\tBuilt from source: Bioconductor 3.20",
        "renv.lock: sf 1.0 is replaced by <b>1.1</b>U+001B[2J",
        "cli 3.0 is replaced by 3.1",
        "sim was linked with -static",
        "in place of MATLAB",
        "rendered to html",
    ):
        assert said in page.inner_text("#contents")


def drop(page, path):
    page.click("#another")
    session = page.context.new_cdp_session(page)
    dragged = {"items": [], "files": [str(path)], "dragOperationsMask": 1}
    for kind in ("dragEnter", "dragOver", "dragOver", "dragOver", "drop"):
        session.send("Input.dispatchDragEvent", {"type": kind, "x": 300, "y": 300, "data": dragged})
    return await_outcome(page)


def test_a_folder_can_be_chosen_and_both_kinds_can_be_dropped(page, tmp_path):
    archive = bundle_specimens.FROZEN / "withheld.zip"
    shutil.unpack_archive(archive, tmp_path)
    page.set_input_files("#folder", tmp_path)
    assert await_outcome(page) == "unauthenticated"
    assert "Withheld" in page.inner_text("#contents")
    (tmp_path / "out/extra.lnk").write_text("Chromium's handles of folders leave out this name.")
    assert drop(page, tmp_path) == "invalid"
    assert "out/extra.lnk: the file was added" in page.inner_text("#verdict")
    assert drop(page, archive) == "unauthenticated"


def hostile_bundle():
    cells = [{"cell_type": kind, "source": [SCRIPT]} for kind in ("markdown", "code")]
    svg = '<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload="alert(3)"><script>alert(4)</script>'
    changes = {
        "in/study.py": "a = 'b\u202e' # c\rprint(1)\n" + "\n" * 5000,
        "in/cells.ipynb": json.dumps({"nbformat": 4, "cells": cells}),
        f"in/{SCRIPT}\u202e.txt": SCRIPT,
        "out/figure.svg": svg + '<image href="beside.png" width="9" height="9"/></svg>',
        "out/page.html": "<script>alert(5)</script>",
        "out/page.png": SCRIPT,
        "out/table.csv": f'"{SCRIPT}",b\n' + '"1,""2""",3\n' * 300,
        "stdout": f"\x1b[2J{SCRIPT}",
    }
    files = {name: text.encode() for name, text in changes.items()}
    files |= {"out/dot.png": png_of(1), "out/huge.png": png_of(60_000)}
    return packed(forged(files_of("signed"), files, lambda recipe: recipe.update(arguments=[SCRIPT])))


def test_hostile_content_stays_text(page):
    assert choose(page, hostile_bundle(), name="<b>$(x).zip") == "unauthenticated"
    open_all_files(page)
    shown = page.inner_text("#report")
    assert shown.count(SCRIPT) - page.locator(".sources").count() == len(
        ["argument", "stdout", "table", "markdown", "code", "name", "data"]
    )
    assert not {"\u202e", "\x1b", "\r"} & set(shown)
    for sentence in ("bU+202E", "cU+000D\nprint(1)", '1,"2"', "first 200 rows", "file continues", "too many pixels"):
        assert sentence in shown
    assert "quorate rerun BUNDLE" in shown
    assert page.locator("#report :is(script, b, iframe:not([sandbox=allow-scripts]), object, embed, a)").count() == 0
    widths = "all => Promise.all(all.map(one => one.decode().then(() => one.naturalWidth)))"
    assert page.eval_on_selector_all("#report img", widths) == [1, 9]
    with page.expect_download() as saved:
        page.get_by_label("Save page.html").click()
    assert (saved.value.suggested_filename, saved.value.path().read_text()) == (
        "page.html",
        "<script>alert(5)</script>",
    )


def test_the_page_is_accessible_at_both_widths_and_in_both_colours(page):
    from axe_playwright_python.base import AXE_SCRIPT

    def audit(width, colours):
        page.set_viewport_size({"width": width, "height": 800})
        page.emulate_media(color_scheme=colours)
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        found = page.evaluate("async () => (await axe.run({resultTypes: ['violations'], preload: false})).violations")
        assert [(fault["id"], fault["nodes"][0]["html"]) for fault in found] == []

    page.evaluate(f"() => {{ {AXE_SCRIPT} }}")
    audit(320, "light")
    choose(page, specimens()["voted"].data)
    audit(1280, "light")
    enter(page, "#network", NETWORK)
    audit(320, "dark")

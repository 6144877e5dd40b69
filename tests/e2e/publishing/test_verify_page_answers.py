"""`verify.html` gives a request and its answer the verdict of `quorate verify`, and shows what was released."""

import json
import runpy
from base64 import b64decode, b64encode
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.support import typescript
from tests.support.repository import ROOT
from tests.support.terminal import cli_for
from tests.support.verification.answer_scenes import approve, build_request, hold, publish, read_zip
from tests.support.verification.bundle_specimens import KEY, STRANGER, packed, without
from tests.support.verification.verify_page import choose, enter, launch_chromium, open_page

from quorate.bundle.format import sha256_of
from quorate.bundle.signatures import did_of_key
from quorate.products.requests.client.answers import release_files
from quorate.products.requests.rules.answers import CONFIRMATION_TYPE, REFUSAL_TYPE, RELEASE_TYPE, SEAL_TYPE
from quorate.products.requests.rules.documents import add_signature
from quorate.publishing.signing_key import load_signing_key
from quorate.texts.signed import SignedText

pytestmark = pytest.mark.slow
CHECKER = Ed25519PrivateKey.from_private_bytes(b"c" * 32)


@pytest.fixture
def cli(capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    return cli_for(capfd, monkeypatch, tmp_path / "home")


@pytest.fixture
def internal(cli, tmp_path):
    """The files of a release that still needs its second checker."""
    own = publish(tmp_path, "note\nsecret\n", (did_of_key(load_signing_key()), did_of_key(CHECKER)), 2)
    request = build_request([own], "clinic/visits.csv", ("table.csv", "kept.csv"), described=[("kept.csv", "By age")])
    held = hold(request, own, {"table.csv": b"a,n\nx,4711\n"})
    return read_zip(release_files(held, approve(held, "table.csv"), tmp_path / "internal.zip").path)


def sign(kind, document, *keys):
    """Return an envelope, in which a key may occur twice."""
    text = SignedText(kind, json.dumps(document).encode())
    return SignedText(kind, text.payload, tuple(add_signature(text, key).signatures[0] for key in keys)).to_bytes()


def payload_of(files):
    return b64decode(json.loads(files["decision.json"])["payload"])


def seal(files, /, *keys, sealer=None, **changes):
    """Sign the decision anew with these changes, and make it an answer. With a `reason`, it becomes a refusal."""
    decision = json.loads(payload_of(files)) | changes
    if is_refusal := "reason" in changes:
        decision = {name: decision[name] for name in ("request", "description", *changes)}
        files = without(files, "out/")
    files = without(files, "INTERNAL") | {
        "decision.json": sign(REFUSAL_TYPE if is_refusal else RELEASE_TYPE, decision, *keys)
    }
    document = {"format": "quorate answer 1", "decision": sha256_of(payload_of(files)), "entry": "1" * 64}
    return files | {"answer.json": sign(SEAL_TYPE, document, sealer or load_signing_key())}


def test_requests_and_answers_get_the_verdict_of_the_command(cli, internal):
    owner = load_signing_key()
    answer = seal(internal, owner, CHECKER)
    refusal = seal(internal, owner, reason="No.")
    request = {name: data for name, data in answer.items() if name.startswith(("request", "mock/", "descriptions/"))}
    rerun = answer | {"reruns.json": sign(CONFIRMATION_TYPE, {"release": sha256_of(payload_of(answer))}, KEY)}
    unasked = [{"name": "more.csv", "sha256": sha256_of(b"")}]
    kept, released, log = ([{"name": name, "text": "No."}] for name in ("kept.csv", "table.csv", "log"))
    good = [answer, refusal, request, rerun]
    good += [seal(internal, owner, CHECKER, refused=kept), seal(internal, owner, reason="No.", refused=kept)]
    bad = [
        internal,
        *(seal(internal, owner, CHECKER, refused=notes) for notes in (released, log, kept * 2)),
        seal(internal, owner, owner),
        seal(internal, owner, KEY),
        seal(internal, CHECKER, reason="No."),
        seal(internal, owner, CHECKER, sealer=CHECKER),
        *(seal(internal, owner, CHECKER, **{name: "0" * 64}) for name in ("request", "description", "into")),
        seal(without(internal, "out/") | {"out/more.csv": b""}, owner, CHECKER, files=unasked),
        answer | {"answer.json": refusal["answer.json"]},
        answer | {"reruns.json": sign(CONFIRMATION_TYPE, {"release": "0" * 64}, KEY)},
        answer | {"out/kept.csv": b"1"},
        *(rerun | {name: data[:-20] + b"AAAA" + data[-16:]} for name, data in rerun.items()),
        *(without(answer, name) for name in ("out/", "request", "descriptions/", "decision", "mock/signatures/")),
    ]
    cases = [(files, []) for files in good + bad]
    cases += [(files, [did]) for files in good for did in (did_of_key(owner), did_of_key(CHECKER), STRANGER)]
    expected = []
    for files, signers in cases:
        Path("copy.zip").write_bytes(packed(files))
        done = cli("verify", "copy.zip", "--json", *(f"--signer={did}" for did in signers))
        expected.append(json.loads(done.out)["outcome"])
    assert expected[: len(good + bad) + 1] == ["unauthenticated"] * len(good) + ["invalid"] * len(bad) + ["valid"]
    typescript.build()
    facts = runpy.run_path(str(ROOT / "scripts/verify_page.py"))["collect_facts"]()
    given = [{"zip": b64encode(packed(files)).decode(), "signers": signers} for files, signers in cases]
    found = typescript.in_node("bundles", "judgeBundles", {"facts": facts, "cases": given})
    assert [one["outcome"] for one in found] == expected


def test_the_page_shows_only_released_files_as_results(internal):
    owner = load_signing_key()
    with launch_chromium() as browser, open_page(browser) as page:
        assert choose(page, packed(seal(internal, owner, CHECKER))) == "unauthenticated"
        assert enter(page, "#signers", did_of_key(owner)) == ("valid", True)
        for said in ("the owner of the data", "the owner's claim", "Real data not checked"):
            assert said in page.inner_text("#verdict")
        assert page.locator("#contents .card").first.locator("td").all_inner_texts() == ["x", "4711"]
        assert "not released\nkept.csv" in page.inner_text("#contents")
        assert choose(page, packed(seal(internal, owner, reason="Too few patients."))) == "valid"
        assert "This is a refusal" in page.inner_text("#verdict")
        assert "Too few patients." in page.inner_text("#contents")
        for changes in ({}, {"reason": "No."}):
            refused = [{"name": "kept.csv", "text": "<b>Round it."}]
            assert choose(page, packed(seal(internal, owner, CHECKER, refused=refused, **changes))) == "valid"
            for said in ("kept.csv\n<b>Round it.", "kept.csv: By age"):
                assert said in page.inner_text("#contents")
        assert (choose(page, packed(internal)), page.inner_text("#contents")) == ("invalid", "")

"""Credentials between two machines that share only files: the issuer's, and a reader's."""

from __future__ import annotations

import base64
import json
import socket
import stat
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

import pytest
from tests.support.verification.evidence_bundles import proved_by

from quorate.client.credentials.store import CredentialStore
from quorate.credentials import dids, issue
from quorate.credentials.evidence_bundle import evidence_bundle_of
from quorate.credentials.sd_jwt_library import IssuerKey
from quorate.credentials.verify import claims_of, demanded, holding
from quorate.crypto.did import did_key
from quorate.crypto.signing import Identity
from quorate.errors import (
    BadCredential,
    BadSignature,
    BadText,
    InvalidField,
    MissingExtra,
    RevokedCredential,
    TooFewSignatures,
    TooLarge,
)
from quorate.files.keys import write_secret
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.units import DAY_MS
from quorate.model.users.grant import did_of
from quorate.products.clauses.audit.data_subject_rights import said_deleted_ms, word_of_deletion
from quorate.texts.signed import CLAUSE_TYPE, sign, signers_of

openvc = pytest.importorskip("openvc")
NODE, OTHER_NODE, WEB = "did:quorate:" + "a" * 64, "did:quorate:" + "b" * 64, "did:web:ministry.example"
CLAIMS = {"region": "TG", "owner": "Lome Data Centre"}
MINISTER = Identity.generate(DEFAULT_SUITE, Random(1).randbytes)


class Machines:
    def __init__(self, folder: Path) -> None:
        self.now_ms = 1_700_000_000_000
        write_secret(folder / "ministry/client/identity.key", MINISTER.to_bytes())
        self.issuer, self.reader, self.thief = (
            CredentialStore(folder / name, now_ms=lambda: self.now_ms) for name in ("ministry", "reader", "thief")
        )

    def hand_over(self) -> None:
        papers = self.issuer.issuer()
        for text in filter(None, (papers.document, papers.status_list)):
            self.reader.add(text.encode())

    def a_day_later(self) -> int:
        self.now_ms += DAY_MS
        return self.now_ms


@pytest.fixture
def two(tmp_path, monkeypatch) -> Machines:
    monkeypatch.delattr(socket, "socket")  # no check may use the network
    return Machines(tmp_path)


def decoded(part: str) -> bytes:
    return base64.urlsafe_b64decode(part + "==")


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["node", "person", "program", "model"])
def test_a_presentation_shows_one_claim_and_hides_the_others(two: Machines, kind) -> None:
    made = two.issuer.issue(kind, NODE if kind in ("node", "person") else b"print(1)", CLAIMS)
    shown = two.issuer.present(made.id, ["region"]).text
    with pytest.raises(BadCredential, match="status list"):
        two.reader.check(shown, [made.issuer])
    two.hand_over()
    found = two.reader.check(shown, [made.issuer])
    assert (found.id, found.kind, found.claims) == (made.id, kind, {"region": "TG"})
    parts = b"".join(map(decoded, shown.replace("~", ".").split(".")))
    assert b"region" in parts
    assert b"Lome" not in parts
    assert b"owner" not in parts
    with pytest.raises(BadCredential, match="'age'"):
        two.issuer.present(made.id, ["age"])


def test_the_library_alone_accepts_it_and_sees_its_revocation(tmp_path) -> None:
    from openvc.status.issue import verify_status_list_token

    cabinet = CredentialStore(tmp_path)
    made = cabinet.issue("node", NODE, CLAIMS)
    shown, key = cabinet.present(made.id, ["region"]).text, dids.signing_key(made.issuer, "", {}).public_key_jwk

    def status_list(uri: str):
        jwk = {"kty": key.kty, "crv": key.crv, "x": key.x}
        return verify_status_list_token(cabinet.issuer().status_list, public_key_jwk=jwk, expected_uri=uri)

    assert openvc.verify_credential(shown, resolve_status_list_token=status_list).claims["region"] == "TG"
    cabinet.revoke(made.id)
    with pytest.raises(openvc.errors.OpenvcError, match="revoked"):
        openvc.verify_credential(shown, resolve_status_list_token=status_list)


def test_what_is_altered_or_of_another_issuer_is_refused(two: Machines) -> None:
    made = two.issuer.issue("node", NODE, {"region": "GH"})
    two.hand_over()
    signed, disclosure, _ = made.text.split("~")
    header, fields, signature = signed.split(".")
    for wrong in (
        f"{signed}~{encoded(decoded(disclosure).replace(b'GH', b'TG'))}~",
        f"{header}.{encoded(decoded(fields).replace(b'aaaa', b'bbbb'))}.{signature}~",
        f"{encoded(decoded(header).replace(b'EdDSA', b'none'))}.{fields}.{signature}~",
        f"{header}.{encoded(b'[' * 2000)}.{signature}~",
        f"{signed}~{encoded(b'[' * 1500)}~",
        f"{signed}~{disclosure}~{disclosure}~",
        f"{signed}~{'A' * 5000}~",
        f"{signed}~é~",
        two.thief.issue("node", NODE, {"region": "TG"}).text,
    ):
        two.reader.add(two.thief.issuer().status_list.encode())
        with pytest.raises(BadCredential):
            two.reader.check(wrong, [made.issuer])


def test_it_is_checked_as_of_a_time(two: Machines) -> None:
    short, long = (two.issuer.issue("node", NODE, CLAIMS, days) for days in (2, 400))
    issuers, before_ms = [short.issuer], two.a_day_later()
    dossier = evidence_bundle_of(long.text, two.issuer.folder.trust(), before_ms)
    revoked_ms = two.a_day_later()
    two.issuer.revoke(long.id)
    for made in (short, long):
        assert two.issuer.check(made.id, issuers, before_ms).claims == CLAIMS
    assert proved_by(dossier, issuers, before_ms).id == long.id
    with pytest.raises(BadCredential, match="expired"):
        two.issuer.check(short.id, issuers)
    with pytest.raises(BadCredential, match="is not valid until"):
        two.issuer.check(short.id, issuers, short.issued_ms - DAY_MS)
    with pytest.raises(RevokedCredential):
        two.issuer.check(long.id, issuers, revoked_ms)


def test_no_old_list_forged_list_or_clock_undoes_a_revocation(two: Machines) -> None:
    made, other = (two.issuer.issue("node", node, CLAIMS) for node in (NODE, OTHER_NODE))
    old_list = two.issuer.issuer().status_list
    two.a_day_later()
    two.reader.add(two.issuer.revoke(made.id).status_list.encode())
    two.reader.add(old_list.encode())
    with pytest.raises(BadCredential):
        two.reader.add(issue.status_list(issue.ALL_VALID, made.issuer, IssuerKey(bytes(32)), two.now_ms).encode())
    own_key = IssuerKey((two.issuer.folder.path.parent / "client/issuer/key-1.key").read_bytes())
    two.reader.add(issue.status_list(issue.ALL_VALID, made.issuer, own_key, two.now_ms + 5).encode())
    two.now_ms -= DAY_MS // 2
    with pytest.raises(RevokedCredential, match="is revoked"):
        two.reader.check(made.text, [made.issuer])
    with pytest.raises(RevokedCredential, match="final"):
        two.issuer.set_status(made.id, "valid")
    assert two.reader.check(other.text, [made.issuer]).subject == OTHER_NODE


def test_a_suspension_holds_until_a_newer_list_lifts_it(two: Machines) -> None:
    made = two.issuer.issue("node", NODE, CLAIMS)
    first = two.issuer.issuer()
    suspended, lifted = (two.issuer.set_status(made.id, status) for status in ("suspended", "valid"))
    for papers in (suspended, first):
        two.reader.add(papers.status_list.encode())
    with pytest.raises(RevokedCredential, match="suspended"):
        two.reader.check(made.text, [made.issuer])
    two.reader.add(lifted.status_list.encode())
    assert two.reader.check(made.text, [made.issuer]).id == made.id
    with pytest.raises(InvalidField, match="you have issued no"):
        two.reader.revoke(made.id)


def test_a_damaged_list_is_an_error_and_not_the_list_before(two: Machines) -> None:
    made = two.issuer.issue("node", NODE, CLAIMS)
    token = two.issuer.revoke(made.id).status_list
    (path,) = (one for one in two.issuer.folder.path.glob("*.list") if one.read_text() == token)
    path.write_text(token[:-9])
    with pytest.raises(BadCredential, match="damaged"):
        CredentialStore(path.parents[1]).check(made.text, [made.issuer], two.now_ms)


@pytest.mark.slow
def test_commands_at_once_lose_no_revocation(tmp_path) -> None:
    with ThreadPoolExecutor(4) as pool:
        made = list(pool.map(lambda _: CredentialStore(tmp_path).issue("node", NODE, {}).id, range(8)))
        list(pool.map(lambda name: CredentialStore(tmp_path).revoke(name), made[:4]))
    assert {one.id for one in CredentialStore(tmp_path).issued() if one.fault} == set(made[:4])
    for secret in (*tmp_path.glob("client/issuer/*.key"), *tmp_path.glob("credentials/*.held")):
        assert stat.S_IMODE(secret.stat().st_mode) == 0o600


def test_a_rotated_key_keeps_its_past_and_a_revoked_key_loses_it(two: Machines) -> None:
    first_document = two.issuer.issuer(web=WEB).document
    old = two.issuer.issue("node", NODE, CLAIMS)
    with pytest.raises(BadCredential, match="no document"):
        two.reader.check(old.text, [WEB])
    two.a_day_later()
    two.issuer.issuer(rotate=True)
    new, before_ms = two.issuer.issue("node", NODE, CLAIMS), two.a_day_later()
    two.hand_over()
    assert [two.reader.check(one.text, [WEB]).issuer for one in (old, new)] == [WEB, WEB]
    old_key = IssuerKey((two.issuer.folder.path.parent / "client/issuer/key-1.key").read_bytes(), f"{WEB}#key-1")
    late = issue.credential(issue.IssuerWord("node", NODE, CLAIMS, before_ms, 2 * before_ms), WEB, old_key, 9)
    with pytest.raises(BadCredential, match="was no longer valid"):
        two.reader.check(late, [WEB])

    two.a_day_later()
    two.issuer.issuer(revoke_key="key-1")
    two.hand_over()
    with pytest.raises(BadCredential, match="lacks the date"):
        two.reader.add(first_document.encode())
    with pytest.raises(RevokedCredential, match="key-1"):
        two.reader.check(old.text, [WEB])
    assert two.reader.check(old.text, [WEB], before_ms).id == old.id
    assert (
        proved_by(evidence_bundle_of(new.text, two.reader.folder.trust(), two.now_ms), [WEB], two.now_ms).id == new.id
    )


@pytest.mark.slow
def test_a_did_web_and_a_did_key_sign_texts_for_an_identity(two: Machines) -> None:
    two.issuer.issuer(web=WEB)
    before_ms, text = two.now_ms, sign(CLAUSE_TYPE, b"text")
    two.a_day_later()
    two.issuer.issuer(revoke_key="key-2")
    two.hand_over()
    trust, stranger = two.reader.folder.trust(), Identity.generate(DEFAULT_SUITE, Random(2).randbytes)
    for name in (WEB, did_key(MINISTER.bundle)):
        assert signers_of(text.signed_by(MINISTER, name), trust.resolver(before_ms)) == (name,)
        with pytest.raises(BadSignature):
            signers_of(text.signed_by(stranger, name), trust.resolver(before_ms))
    with pytest.raises(BadSignature):
        signers_of(text.signed_by(MINISTER, WEB), trust.resolver(two.now_ms))


@pytest.mark.parametrize(
    "document",
    [b'{"id": "did:key:z6"}', b'{"id": "did:web:../x"}', b'{"id": "did:web:a", "id": "did:web:b"}', b'{"a":' * 5000],
    ids=["not a valid did:web", "a path", "a key twice", "deep"],
)
def test_a_wrong_document_is_refused(two: Machines, document: bytes) -> None:
    with pytest.raises(BadCredential):
        two.reader.add(document)


def test_only_claims_about_this_node_count_and_none_that_is_contradicted(two: Machines) -> None:
    texts = [
        two.issuer.issue("node", NODE, {"region": "TG", "tier": "1"}).text,
        two.issuer.issue("node", NODE, {"tier": "2"}).text,
        two.issuer.issue("node", OTHER_NODE, {"audited": "yes"}).text,
        two.issuer.issue("person", NODE, {"role": "king"}).text,
        "garbage",
    ]
    issuer, trust = two.issuer.issuer().issuer, two.issuer.folder.trust()
    assert claims_of(holding(texts, NODE, trust, [issuer], two.now_ms).values(), "node") == {issuer: {"region": "TG"}}


def test_wrong_orders_are_refused(two: Machines) -> None:
    for kind, subject, claims, days in (
        ("node", "provider-1", {}, 1),
        ("model", NODE, {}, 1),
        ("node", NODE, {"exp": "never"}, 1),
        ("node", NODE, {"note": "two\nlines"}, 1),
        ("node", NODE, {}, 0),
    ):
        with pytest.raises(InvalidField):
            two.issuer.issue(kind, subject, claims, days)
    with pytest.raises(TooLarge):
        two.issuer.issue("node", NODE, {"note": "x" * 4000})
    assert two.issuer.issued() == []


def test_without_the_extra_nothing_is_proven(two: Machines, monkeypatch) -> None:
    made = two.issuer.issue("node", NODE, CLAIMS)
    unseen = made.text.partition("~")[0] + "~"
    monkeypatch.setitem(sys.modules, "openvc.proof.sd_jwt", None)
    monkeypatch.setitem(sys.modules, "openvc.errors", None)
    assert holding([unseen], NODE, two.issuer.folder.trust(), [made.issuer], two.now_ms) == {}
    for work in (lambda: two.issuer.check(unseen, [made.issuer]), lambda: two.issuer.issue("node", NODE, {})):
        with pytest.raises(MissingExtra, match="credentials"):
            work()


def test_a_word_of_deletion_names_its_signer_and_its_file() -> None:
    holder, copy = did_of(MINISTER.node_id), "c" * 64
    word = word_of_deletion(MINISTER, copy, 5)
    assert said_deleted_ms(word, holder, copy) == 5
    with pytest.raises(TooFewSignatures):
        said_deleted_ms(word, NODE, copy)
    with pytest.raises(BadText, match="about a different file"):
        said_deleted_ms(word, holder, "d" * 64)
    with pytest.raises(BadSignature):
        said_deleted_ms(json.dumps(json.loads(word) | {"payload": "e30="}).encode(), holder, copy)


def test_a_credential_of_another_subject_kind_or_issuer_does_not_meet_a_demand(two: Machines) -> None:
    made = two.issuer.issue("node", NODE, CLAIMS)
    shown = two.issuer.present(made.id, ["region"]).text
    trust = two.issuer.folder.trust()
    assert demanded([shown], ("node", NODE), trust, [made.issuer], two.now_ms) == shown
    for about, issuer in ((("node", OTHER_NODE), made.issuer), (("person", NODE), made.issuer), (("node", NODE), WEB)):
        with pytest.raises(BadCredential, match="none was found"):
            demanded([shown], about, trust, [issuer], two.now_ms)

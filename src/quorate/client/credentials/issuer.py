"""Manages one credential issuer's files, in the directory `issuer` beside a user's keys.

    key-<n>.key        its Ed25519 keys; the one with the highest number signs
    name               its did:web, if it has one
    statuses           the date of its newest status list, and two bits for each credential
    issued/<index>     the signed part of a credential, without its claims

Changes are written to this machine's `credentials` directory at once. Other machines need copies of the new files.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import contextmanager

from quorate.client.keys.keyring import Keyring
from quorate.credentials import dids, issue, sd_jwt_library, w3c
from quorate.credentials.sd_jwt_library import IssuerKey
from quorate.credentials.token_parser import read_credential
from quorate.credentials.verify import ProvedClaims
from quorate.errors import ContradictoryOptions, InvalidField, TooLarge, WrongKey
from quorate.files.keys import read_secret, write_secret
from quorate.files.private import lock_file, make_private_folder, replace_file, world_error
from quorate.home.trust_store import TrustStore
from quorate.model.responses.credential_views import CredentialStatus, IssuerPapers

SEED_BYTES, DATE_BYTES = 32, 8


class CredentialIssuer:
    """An issuer with its own key, created on first use. The user's identity keys sign only Quorate's own messages."""

    def __init__(self, keyring: Keyring, folder: TrustStore) -> None:
        self._keyring = keyring
        self._path = keyring.folder / "issuer"
        self._folder = folder

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Lock the issuer's files, so that concurrent commands cannot reuse a status index or lose a revocation."""
        sd_jwt_library.require_library()
        try:
            make_private_folder(self._path)
            with lock_file(self._path / "lock"):
                if not self._keys():
                    self._new_key()
                yield
        except OSError as error:
            raise world_error(error, self._path, "using") from None

    def _keys(self) -> list[IssuerKey]:
        keys: list[IssuerKey] = []
        while (path := self._path / f"key-{len(keys) + 1}.key").exists():
            if len(seed := read_secret(path)) != SEED_BYTES:
                raise WrongKey(
                    f"the credential issuer's file {path} is damaged", field="key", fix="restore it from a backup"
                )
            keys.append(IssuerKey(seed))
        return keys

    def _new_key(self) -> None:
        write_secret(self._path / f"key-{len(self._keys()) + 1}.key", secrets.token_bytes(SEED_BYTES))

    def _name(self) -> str:
        path = self._path / "name"
        return path.read_text() if path.exists() else dids.did_of_key(self._keys()[-1].public)

    def _document(self, name: str) -> dids.DidDocument:
        return self._folder.trust().documents.get(name, dids.DidDocument(name))

    def _key_for(self, name: str) -> IssuerKey:
        """Return the signing key for `name`. A did:key name keeps its old key, so its credentials stay revocable."""
        keys = self._keys()
        for key in keys:
            if name == dids.did_of_key(key.public):
                key.kid = dids.signing_key(name, "", {}).id
                return key
        for method in self._document(name).keys:
            if method.public_key_jwk == dids.jwk_of(keys[-1].public) and not (method.revoked or method.expires):
                keys[-1].kid = method.id
                return keys[-1]
        raise WrongKey(
            f"none of your keys is still valid for the issuer {name}",
            field="issuer",
            fix="create a new key with quorate credential issuer --rotate",
        )

    def _statuses(self) -> tuple[int, bytes]:
        path = self._path / "statuses"
        if not path.exists() and not self.issued():
            return 0, issue.ALL_VALID
        if len(data := read_secret(path)) != DATE_BYTES + len(issue.ALL_VALID):
            raise WrongKey(
                f"the credential issuer's file {path} is damaged", field="issuer", fix="restore it from a backup"
            )
        return int.from_bytes(data[:DATE_BYTES]), data[DATE_BYTES:]

    def _publish(self, name: str, statuses: bytes, now_ms: int) -> str:
        """Sign and store a status list. Its date is always later than the previous list's, even if the clock is not."""
        at_ms = max(now_ms, self._statuses()[0] + 1)
        token = issue.status_list(statuses, name, self._key_for(name), at_ms)
        replace_file(self._path / "statuses", at_ms.to_bytes(DATE_BYTES) + statuses)
        self._folder.add(token.encode(), now_ms)
        return token

    def _papers(self, name: str, now_ms: int) -> IssuerPapers:
        (last_ms, statuses), kid = self._statuses(), self._key_for(name).kid
        known = (one for one in self._folder.trust().lists if (one.fields.iss, one.key_id) == (name, kid))
        token = next((one.token for one in known if one.fields.issued_ms == last_ms), "")
        document = ""
        if name.startswith(dids.WEB):
            document = dids.document_bytes(self._document(name), is_published=True).decode()
        return IssuerPapers(name, document, token or self._publish(name, statuses, now_ms))

    def papers(self, now_ms: int, web: str = "", rotate: bool = False, revoke_key: str = "") -> IssuerPapers:
        """Apply the requested changes, and return the issuer's name, DID document and status list. `web` renames the
        issuer to that did:web, whose document also lists the user's identity key."""
        with self._locked():
            name = dids.require_web(web) if web else self._name()
            if web and self._name().startswith(dids.WEB) and self._name() != web:
                raise ContradictoryOptions(
                    f"this key already belongs to the issuer {self._name()}",
                    field="web",
                    fix="use another key with --as",
                )
            if (rotate or revoke_key) and not name.startswith(dids.WEB):
                raise InvalidField(
                    "a did:key issuer is identified by its key, so that key cannot be rotated or revoked",
                    field="issuer",
                    fix="give the issuer a name with --web did:web:NAME",
                )
            if web or rotate or revoke_key:
                self._renew_document(name, rotate, revoke_key, now_ms)
            return self._papers(name, now_ms)

    def _renew_document(self, name: str, rotate: bool, revoke_key: str, now_ms: int) -> None:
        document, identity = self._document(name), self._keyring.identity().bundle
        is_own = any(key.public_key_multibase == dids.multikey_of(identity) for key in document.keys)
        if document.keys and self._name() != name and not is_own:
            raise ContradictoryOptions(
                f"{name} already has other keys on this machine", field="web", fix="choose another name"
            )
        if revoke_key:
            document = dids.with_revoked(document, revoke_key, now_ms)
        own = dids.jwk_of(self._keys()[-1].public)
        replace_file(self._path / "name", name.encode())
        if rotate or any(key.revoked and key.public_key_jwk == own for key in document.keys):
            self._new_key()
        # Credentials are dated in whole seconds. A credential from this second must not appear newer than the rotation.
        self._folder.add_document(dids.with_keys(document, self._keys()[-1].public, identity, now_ms + 1))

    def issued(self) -> list[str]:
        return [read_secret(path).decode() for path in sorted((self._path / "issued").glob("[0-9]*"))]

    def issue(self, content: issue.IssuerWord) -> str:
        with self._locked():
            name = self._papers(self._name(), content.issued_ms).issuer
            index = max((int(path.name) + 1 for path in (self._path / "issued").glob("[0-9]*")), default=0)
            if index >= issue.PLACES:
                limit = f"{issue.PLACES:,} credentials"
                raise TooLarge(
                    "the issuer's status list is full, so it cannot track the revocation of any more credentials",
                    field="issuer",
                    limit=limit,
                    fix="use another key with --as",
                )
            text = issue.credential(content, name, self._key_for(name), index)
            write_secret(self._path / "issued" / str(index), f"{text.partition('~')[0]}~".encode())
            return text

    def export_credential(self, proved: ProvedClaims, index: int, now_ms: int) -> str:
        """Sign a credential again, in the W3C's format. The caller has checked that it is one of `issued`."""
        with self._locked():
            return sd_jwt_library.sign_w3c(w3c.build_credential(proved, index), self._key_for(proved.issuer), now_ms)

    def export_status_lists(self, now_ms: int) -> dict[str, str]:
        """Return the W3C status lists by file name, for every name under which this issuer has issued."""
        names = {read_credential(text).fields.iss for text in self.issued()}
        if not names:
            raise InvalidField(
                "you have issued no credential, so there is nothing to export",
                field="credential",
                fix="add --as NAME if a pseudonym is the issuer",
            )
        files = {}
        with self._locked():
            _, statuses = self._statuses()
            for name in sorted(names):
                key = self._key_for(name)
                for purpose in w3c.PURPOSES:
                    document = w3c.build_status_list(name, purpose, statuses, now_ms)
                    files[w3c.name_list_file(name, purpose)] = sd_jwt_library.sign_w3c(document, key, now_ms)
        return files

    def set_status(self, credential: str, status: CredentialStatus, now_ms: int) -> IssuerPapers:
        fields = read_credential(credential).fields
        with self._locked():
            statuses = issue.changed(self._statuses()[1], fields.status.status_list.idx, status)
            self._publish(fields.iss, statuses, now_ms)
            return self._papers(fields.iss, now_ms)

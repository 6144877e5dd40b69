"""What a newer release wrote is OtherVersion, and what was only changed stays invalid. `tests/vectors/receipts` has
the cases of jobs."""

from __future__ import annotations

import base64
import json
import os
from pathlib import Path
from typing import Any

import cbor2
import pytest
from tests.support.verification.frozen_receipts import RELEASE, verified

from quorate.model.protocols import NEWEST
from quorate.products.clauses.audit.export import ANCHOR, GENESIS
from quorate.products.clauses.audit.manifest import MANIFEST, MANIFEST_TYPE, SIGNATURE
from quorate.products.clauses.audit.signed_checkpoints import NoteSigner
from quorate.products.clauses.audit.zips import unzipped, zipped
from quorate.products.clauses.rules.log_entries import file_name
from quorate.texts.strict_parsers import json_bytes

pytestmark = pytest.mark.slow

OTHER_VERSION, INVALID = 49, 12
FILES = {"receipts/channel.json": "escrow", "service_receipts/plain.json": "seats", "verified/note.json": "spent"}


def changed(data: bytes, **entries: Any) -> bytes:
    return cbor2.dumps(cbor2.loads(data) | entries, canonical=True)


def answer(folder: Path, name: str, data: bytes) -> tuple[int, str]:
    """The exit code, and the fix."""
    (folder / name).write_bytes(data)
    code, said = verified(folder / "home", str(folder / name))
    return code, said.get("error", {}).get("fix", "")


@pytest.mark.parametrize(("name", "part"), FILES.items())
def test_a_receipt(name: str, part: str, tmp_path: Path) -> None:
    def judged(version: int = 9, number: str = "1", more: bool = False, **entries: Any) -> tuple[int, str]:
        file = json.loads((RELEASE / name).read_bytes())
        file["format"], receipt = file["format"][:-1] + number, file["receipt"]
        receipt["genesis"]["version"] = version
        for signed in receipt[part].get("proven", receipt[part])["checkpoints"]:
            signed["body"] = base64.b64encode(changed(base64.b64decode(signed["body"]), **entries)).decode()
        receipt |= {"novelty": 1} if more else {}
        return answer(tmp_path, "receipt.json", json.dumps(file).encode())

    newer = (OTHER_VERSION, f"install a Quorate that speaks version {NEWEST + 1}")
    assert judged() == (11, "")
    assert judged(protocol=NEWEST + 1) == judged(protocol=NEWEST + 1, more=True, root="another") == newer
    assert judged(version=NEWEST + 1) == judged(version=NEWEST + 1, more=True) == newer
    assert judged(number="2") == judged(number="10", more=True) == (OTHER_VERSION, "install the newest Quorate")
    for forged in (judged(more=True), judged(number="0"), judged(protocol=NEWEST), judged(protocol=str(NEWEST + 1))):
        assert forged == (INVALID, "")


def test_an_export(tmp_path: Path) -> None:
    true = unzipped((RELEASE / "verified" / "case_in_shadow.zip").read_bytes())
    signer = NoteSigner("example.org/log", os.urandom(32))

    def judged(changes: dict[str, bytes], number: int = 1) -> int:
        """The manifest fits the files, so that no digest gives the change away."""
        files, manifest = true | changes, json.loads(true[MANIFEST]) | {"format": f"quorate export {number}"}
        for path, listed in manifest["files"].items():
            listed["sha256"] = file_name(files[path])
        files[MANIFEST] = json_bytes(manifest)
        files[SIGNATURE] = signer.envelope(MANIFEST_TYPE, json_bytes({MANIFEST: file_name(files[MANIFEST])})).to_bytes()
        return answer(tmp_path, "case.zip", zipped(files))[0]

    def under(path: str, part: str, protocol: int) -> dict[str, bytes]:
        proven = cbor2.loads(true[path])[part]
        proven["checkpoints"][0]["body"] = changed(proven["checkpoints"][0]["body"], protocol=protocol)
        return {path: changed(true[path], novelty=1, **{part: proven})}

    (receipt,) = (path for path, content in true.items() if b"dtypegreceipt" in content)
    for path, part in ((ANCHOR, "anchored"), (receipt, "settlement")):
        assert [judged(under(path, part, protocol)) for protocol in (NEWEST, NEWEST + 1)] == [INVALID, OTHER_VERSION]
    assert judged({GENESIS: changed(true[GENESIS], version=NEWEST + 1, novelty=1)}) == OTHER_VERSION
    assert judged({}, number=2) == OTHER_VERSION
    unsigned = true | {MANIFEST: true[MANIFEST].replace(b"export 1", b"export 2")}
    assert answer(tmp_path, "case.zip", zipped(unsigned))[0] == INVALID


def test_a_proof(tmp_path: Path) -> None:
    true = (RELEASE / "verified" / "stark.proof").read_bytes()

    def judged(statement: dict[str, Any], **entries: Any) -> int:
        data = changed(true, statement=cbor2.loads(true)["statement"] | statement, **entries)
        return answer(tmp_path, "some.proof", data)[0]

    unknown = {"verifier": bytes(32)}
    assert {judged(unknown), judged(unknown | {"maturity": "audited"}, novelty=1), judged({}, v=2)} == {OTHER_VERSION}
    assert {judged({"maturity": "audited"}), judged({}, novelty=1), judged({}, v=0)} == {INVALID}

"""Hostile zips, and the seal for decades."""

from __future__ import annotations

import base64
import io
import json
import stat
import struct
import tracemalloc
import warnings
import zipfile
from pathlib import Path
from random import Random

import pytest
from tests.support.repository import ROOT

from quorate.cli.main import main
from quorate.errors import BadExport
from quorate.products.clauses.audit import long_term_signature
from quorate.products.clauses.audit.manifest import MANIFEST, MANIFEST_TYPE, SIGNATURE
from quorate.products.clauses.audit.signed_checkpoints import NoteSigner
from quorate.products.clauses.audit.zips import unzipped, zipped
from quorate.products.clauses.rules.log_entries import file_name

pytestmark = pytest.mark.slow


FILES = {"checkpoint": b"a note", "files/ab": b"content " * 20}


def packed(*names: str, content: bytes = b"x", method: int = zipfile.ZIP_DEFLATED, mode: int = 0) -> bytes:
    with warnings.catch_warnings(action="ignore"), zipfile.ZipFile(buffer := io.BytesIO(), "w") as made:
        for name in names:
            info = zipfile.ZipInfo(name)
            info.external_attr = mode << 16
            made.writestr(info, b"" if name.endswith("/") else content, method)
    return buffer.getvalue()


def stating(data: bytes, size: int) -> bytes:
    """The zip says that its only file has this size."""
    at = data.rindex(b"PK\x01\x02") + 24
    stated = struct.pack("<I", size)
    return data[:22] + stated + data[26:at] + stated + data[at + 4 :]


def test_the_same_files_give_the_same_zip_and_come_back() -> None:
    assert zipped(FILES) == zipped(dict(reversed(FILES.items())))
    assert unzipped(zipped(FILES)) == FILES
    assert unzipped(packed("files/", "files/ab", method=zipfile.ZIP_STORED)) == {"files/ab": b"x"}


@pytest.mark.parametrize("name", ["../x", "files/../x", "files/..", "/x", "a\\b", "c:x", "X", "a/b/c", "a\nb", "é"])
def test_a_name_that_is_not_plain_is_refused(name: str) -> None:
    with pytest.raises(BadExport, match="has a file named"):
        unzipped(packed(name))


@pytest.mark.parametrize(
    ("said", "data"),
    [
        ("checkpoint: is in the zip twice", packed("checkpoint", "checkpoint")),
        ("has a file named", packed("a_b").replace(b"a_b", b"a\0b")),
        ("is a link", packed("checkpoint", mode=stat.S_IFLNK)),
        ("unknown way", packed("checkpoint", method=zipfile.ZIP_BZIP2)),
        ("unpacks to 4,000,000,000 bytes", stating(packed("bomb"), 4_000_000_000)),
        ("too many files", packed(*map(str, range(20_001)), content=b"", method=zipfile.ZIP_STORED)),
        ("not a complete zip", zipped(FILES)[:-30]),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_hostile_zip_is_refused(said: str, data: bytes) -> None:
    with pytest.raises(BadExport, match=said):
        unzipped(data)


def test_a_bomb_that_hides_its_size_is_not_unpacked() -> None:
    bomb = stating(packed("bomb", content=bytes(20 << 20)), 10)
    tracemalloc.start()
    try:
        assert unzipped(bomb) == {"bomb": None}
        assert tracemalloc.get_traced_memory()[1] < 1 << 20
    finally:
        tracemalloc.stop()


def test_no_damage_raises_another_error_or_gives_other_content() -> None:
    data, dice = zipped(FILES), Random(1)
    for at in list(range(len(data))) * 4:
        try:
            found = unzipped(data[:at] + bytes([data[at] ^ dice.randrange(1, 256)]) + data[at + 1 :])
        except BadExport:
            continue
        assert all(content in (None, FILES.get(name)) for name, content in found.items())


def test_the_seal_is_slh_dsa_of_fips_205() -> None:
    pytest.importorskip("pqcrypto")
    known = json.loads((ROOT / "tests/vectors/crypto/slh_dsa_fips205.json").read_text())
    secret, public, seal = (
        bytes.fromhex(known["secret"]),
        bytes.fromhex(known["public"]),
        base64.b64decode(known["signature"]),
    )
    assert long_term_signature.public_of(secret) == public
    assert long_term_signature.is_sealed(public, b"manifest", seal)
    # The signer builds the top tree from NIST's seeds. The seal holds only if that tree has NIST's root.
    assert long_term_signature.is_sealed(public, b"other", long_term_signature.seal_of(secret, b"other"))
    for key, message, bad in (
        (public, b"other", seal),
        (bytes(32), b"manifest", seal),
        (public, b"manifest", seal[:-1]),
    ):
        assert not long_term_signature.is_sealed(key, message, bad)


def test_an_error_about_a_strangers_zip_has_no_order_for_the_terminal(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    manifest = json.dumps({"\x1b[32mvalid: nothing missing\x1b[8m": 1}).encode()
    digests = json.dumps({MANIFEST: file_name(manifest)}).encode()
    signature = NoteSigner("stranger", bytes(32)).envelope(MANIFEST_TYPE, digests).to_bytes()
    (tmp_path / "case.zip").write_bytes(zipped({MANIFEST: manifest, SIGNATURE: signature}))
    assert main(["verify", str(tmp_path / "case.zip"), "--network-id", "0" * 64])
    assert "unknown key `?[32mvalid: nothing missing?[8m`" in capsys.readouterr().err

"""A MOCK of configfs-tsm in a folder of the test. Its reports have the vendors' formats, under made-up roots."""

from __future__ import annotations

import shutil
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha384
from pathlib import Path, PosixPath
from unittest.mock import patch
from uuid import UUID

from tests.support.verification.made_evidence import ARK, INTEL, MEASUREMENT, Intel, Snp

from quorate.attestation import snp
from quorate.attestation.certificate_chains import fingerprint
from quorate.attestation.intel import verifier
from quorate.enclave.tsm import TsmReader

LAUNCHES = {"amd-snp": MEASUREMENT, "intel-tdx": sha384(MEASUREMENT + bytes(4 * 48)).digest()}
GUIDS = ("c0b406a4a803495297433fb6014cd0ae", "4ab7b379bbac4fe4a02f05aef327c782", "63da758de6644564adc5f4b93be8accd")


@contextmanager
def made_up_roots() -> Iterator[None]:
    with (
        patch.dict(snp.ROOTS, {fingerprint(ARK.public): "MOCK of AMD"}),
        patch.dict(verifier.ROOTS, {fingerprint(INTEL.public): "MOCK of Intel"}),
    ):
        yield


def certificate_table(order: str = "bytes") -> bytes:
    rows = body = b""
    for guid, certificate in zip(GUIDS, Snp().evidence().certificates, strict=True):
        rows += getattr(UUID(guid), order) + struct.pack("<II", 96 + len(body), len(certificate))
        body += certificate
    return (rows + bytes(24) + body).ljust(4096, b"\0")


def mock_reader(folder: Path, family: str = "amd-snp", **other: bytes) -> TsmReader:
    """`other` replaces what attributes hold after a write to inblob."""
    is_tdx = family == "intel-tdx"
    first = {"provider": b"tdx_guest\n"} if is_tdx else {"provider": b"sev_guest\n", "auxblob": certificate_table()}

    def fill(entry: Path, attributes: dict[str, bytes]) -> None:
        for name, content in attributes.items():
            Path(entry, name).write_bytes(content)

    class Configfs(PosixPath):
        def mkdir(self) -> None:
            super().mkdir()
            fill(self, first | other | {"generation": b"0\n"})

        def write_bytes(self, data: bytes) -> None:
            assert (self.name, len(data)) == ("inblob", 64)
            chip = Intel(edits={520: data}) if is_tdx else Snp(edits={0x50: data})
            fill(self.parent, {"generation": b"1\n", "outblob": chip.evidence().report} | other)

        def rmdir(self) -> None:
            shutil.rmtree(self)

    (folder / "report").mkdir(parents=True)
    if is_tdx:
        (folder / "collateral").write_bytes(Intel().evidence().collateral)
    return TsmReader(folder, Configfs(folder / "report"))

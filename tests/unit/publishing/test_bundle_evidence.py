"""What an author's and a reader's commands accept beside a bundle: withheld files, and earlier bundles at its path."""

import shutil

import pytest
from tests.support.verification.bundle_specimens import FROZEN, KEY, files_of, forged, packed

from quorate.bundle.format import InputFile, sha256_of
from quorate.bundle.verify import verify_bundle
from quorate.errors import InvalidField, WrongKey
from quorate.publishing.private_data.withholding import require_withheld_file
from quorate.publishing.writing import require_free_place


def test_a_withheld_file_needs_its_own_content_and_its_own_salt():
    salt, content = "1" * 64, b"age\n41\n"
    listed = InputFile("visits.csv", sha256_of(bytes.fromhex(salt), content), None)
    require_withheld_file(listed, content, {"visits.csv": salt})
    for other, other_salt in ((b"age\n42\n", salt), (content, "2" * 64)):
        with pytest.raises(WrongKey, match="is not the author's file, or the opening file belongs to another bundle"):
            require_withheld_file(listed, other, {"visits.csv": other_salt})


def test_a_bundle_with_the_signature_of_another_person_is_not_replaced(tmp_path):
    path = tmp_path / "study.zip"
    path.write_bytes(packed(forged(files_of("signed"))))
    require_free_place(path, KEY)
    shutil.copy(FROZEN / "signed.zip", path)
    with pytest.raises(InvalidField, match="would be lost"):
        require_free_place(path, KEY)


def test_a_bundle_with_the_receipt_of_another_job_is_not_replaced(tmp_path):
    path = tmp_path / "study.zip"
    path.write_bytes(packed(forged(files_of("voted"))))
    (receipt,) = verify_bundle(path).receipts
    require_free_place(path, KEY, receipt.job)
    with pytest.raises(InvalidField, match="would be lost"):
        require_free_place(path, KEY, "0" * 64)

"""The buyer uses a model's small file only if it has the hash that the catalogue lists."""

import hashlib

from msgspec.structs import replace

from quorate.execute.functions.catalogue import PublishedFile, catalogue
from quorate.products.models.client import published_files


def test_the_file_of_another_revision_is_not_used(monkeypatch, tmp_path):
    def read_with(content):
        listed = PublishedFile("config.json", len(content), hashlib.sha256(content).hexdigest())
        return published_files.read_settings(replace(catalogue()["smollm2-135m"], files=(listed,)), listed.path)

    (tmp_path / "config.json").write_bytes(b'{"revision": 1}')
    monkeypatch.setattr(published_files, "converted_folder", lambda model: tmp_path)
    monkeypatch.setattr(published_files.hub, "download", lambda model, file: tmp_path / file.path)
    assert read_with(b'{"revision": 1}') == {"revision": 1}
    assert read_with(b'{"revision": 2}') == {}

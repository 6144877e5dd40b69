"""Which packages a request may use."""

import zipfile
from types import SimpleNamespace

import pytest
from tests.support.verification.bundle_specimens import with_remarks

from quorate.bundle.format import CondaFile, InputFile, NativeRuntime, WheelFile, decode_recipe, sha256_of
from quorate.errors import PolicyRefused
from quorate.products.requests.client import admission

NEEDS = {
    "pandas": ["helper[fast]>=1", "tester; extra == 'test'", "friend; sys_platform == 'win32'"],
    "helper": ['Fast_Part; extra == "fast"'],
    "fast_part": [],
    "tester": [],
    "stranger": ["friend"],
    "friend": ["stranger"],
}


def test_only_well_known_wheels_and_their_needs_are_accepted(monkeypatch, tmp_path):
    wheels = []
    for name, needs in sorted(NEEDS.items()):
        wheels.append(WheelFile(f"{name}-1-py3-none-any.whl", sha256_of(name.encode()), 1, False))
        with zipfile.ZipFile(tmp_path / wheels[-1].sha256, "w") as archive:
            archive.writestr(f"{name}-1.dist-info/METADATA", "".join(f"Requires-Dist: {need}\n" for need in needs))
    store = SimpleNamespace(files=SimpleNamespace(path=lambda sha256: tmp_path / sha256.hex()))
    monkeypatch.setattr(admission, "NativeStore", lambda: store)
    recipe = SimpleNamespace(runtime=NativeRuntime("", (), tuple(wheels), None))
    assert admission.list_unknown_wheels(recipe) == ["friend", "stranger", "tester"]
    assert admission.list_unknown_wheels(recipe, ["Stranger"]) == ["tester"]


@pytest.mark.parametrize(
    ("path", "wheels", "words"),
    [
        (".packages/own/__init__.py", (), "packages of its own"),
        ("study.py", (WheelFile("own-1-py3-none-any.whl", "0" * 64, 1, True),), "packages of its own"),
        ("model.pkl", (), "unseen code"),
        ("data/fit.RDS", (), "unseen code"),
        (".quorate-downloads/0", (), "downloads"),
    ],
)
def test_a_request_brings_no_packages_and_no_downloads(path, wheels, words):
    recipe = SimpleNamespace(inputs=[InputFile(path, "0" * 64, 1)], carried_wheels=wheels, builds=(), runtime=None)
    with pytest.raises(PolicyRefused, match=words):
        admission.require_only_mocks(recipe, SimpleNamespace(tables=()))


def test_a_request_has_no_package_of_bioconda():
    runtime = NativeRuntime("", (CondaFile("noarch", "aligner-1-0.conda", "0" * 64, 1, is_bioconda=True),), (), None)
    recipe = SimpleNamespace(inputs=[], carried_wheels=(), builds=(), runtime=runtime)
    with pytest.raises(PolicyRefused, match="cannot have packages of bioconda"):
        admission.require_only_mocks(recipe, SimpleNamespace(tables=()))


def test_a_request_builds_no_package_from_source():
    recipe = decode_recipe(with_remarks()["recipe.json"])
    with pytest.raises(PolicyRefused, match="built from source, but this one has wbs, limma, Fit"):
        admission.require_only_mocks(recipe, SimpleNamespace(tables=()))

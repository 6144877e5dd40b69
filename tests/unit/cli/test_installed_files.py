"""`quorate doctor --files` finds every way in which an installation differs from the signed list of its release."""

from __future__ import annotations

import hashlib
import importlib.util
import json
import marshal
import os
import py_compile
import sys
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from tests.support.job_town import Town
from tests.support.terminal import Cli, cli_for
from tests.support.values import quorum

from quorate.client.checks.installation_check import is_compiled_from
from quorate.client.proofs.endorsements import new_issuer
from quorate.errors import BadText
from quorate.model.users.grant import did_of
from quorate.node.build_manifest import LIST_NAME, own_build
from quorate.receipt.verify import to_json
from quorate.texts.release_manifest import FILE_LIST_TYPE, list_text, listed_files
from quorate.texts.signed import EVENT_TYPE, sign

MAKER = new_issuer()
SIGNER = did_of(MAKER.node_id)
SITE = "lib/python3.11/site-packages"
FILES = {
    "quorate/__init__.py": b"",
    "needed/sums.py": b"def total(items):\n    assert items\n    return sum(items) if len(items) in {1, 2} else 0\n",
    "needed/fast.so": b"\x7fELF",
    "needed-1.0.dist-info/METADATA": b"Name: needed\n",
}
TEXT = list_text({path: hashlib.sha256(data).hexdigest() for path, data in FILES.items()})
SOURCE = f"{SITE}/needed/sums.py"
CACHE = importlib.util.cache_from_source(SOURCE, optimization="")
COMMAND = b"#!/opt/q/bin/python\nimport sys\nfrom quorate.cli.start import start\nsys.exit(start())\n"


def put(path: str, data: bytes = b"import os\n") -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_bytes(data)


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Cli:
    """The command, in the top folder of a sound installation."""
    monkeypatch.chdir(tmp_path)
    for path, data in FILES.items():
        put(f"{SITE}/{path}", data)
    put(f"{SITE}/needed-1.0.dist-info/RECORD")
    put("pyvenv.cfg", b"include-system-site-packages = false\n")
    put("bin/quorate", COMMAND)
    put(LIST_NAME, sign(FILE_LIST_TYPE, TEXT, MAKER).to_bytes())
    Path("lib64").symlink_to("lib")
    for level in (0, 1):
        py_compile.compile(SOURCE, importlib.util.cache_from_source(SOURCE, optimization=level or ""), optimize=level)
    return cli_for(capfd, monkeypatch, tmp_path)


@pytest.mark.slow
def test_a_sound_installation_is_valid_only_for_a_signer_that_the_reader_names(run: Cli) -> None:
    done = run("doctor", "--files", "--of", ".", "--signer", SIGNER)
    assert (done.code, done.out.splitlines()[0]) == (0, "valid: all 4 files are as listed, and none is added")
    assert hashlib.sha256(TEXT).hexdigest() in done.out
    assert "could lie" not in done.err
    unpinned = run("doctor", "--files", "--of", ".")
    assert (unpinned.code, unpinned.out.split(":")[0]) == (11, "consistent, unauthenticated")


def test_an_installation_that_checks_itself_says_that_it_can_lie(run: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "prefix", os.getcwd())
    assert "could lie" in run("doctor", "--files", "--signer", SIGNER).err


def poisoned() -> None:
    """The head stays, so Python takes this cache for that of the source."""
    put(CACHE, Path(CACHE).read_bytes()[:16] + marshal.dumps(compile("def total(items): return 7", SOURCE, "exec")))


def replaced(make: Callable[[str], None]) -> None:
    os.rename(SOURCE, "elsewhere.py")
    make(SOURCE)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "kind", "path"),
    [
        (lambda: put(f"{SITE}/needed/fast.so", b"\x7fELG"), "changed", f"{SITE}/needed/fast.so"),
        (lambda: os.remove(SOURCE), "missing", SOURCE),
        (poisoned, "changed", CACHE),
        (lambda: put(CACHE, Path(CACHE).read_bytes()[:40]), "changed", CACHE),
        (lambda: replaced(os.mkfifo), "changed", SOURCE),
        (lambda: replaced(lambda path: os.symlink(os.path.abspath("elsewhere.py"), path)), "changed", SOURCE),
        (lambda: os.symlink(os.path.abspath("bin"), f"{SITE}/linked"), "added", f"{SITE}/linked"),
        (lambda: put("bin/quorate", COMMAND.replace(b"import sys", b"import sys, evil")), "changed", "bin/quorate"),
        (lambda: put("bin/quorate", COMMAND.replace(b"python", b"python -mevil")), "changed", "bin/quorate"),
        (lambda: put("pyvenv.cfg", b"home = /usr/bin\n"), "changed", "pyvenv.cfg"),
        (None, "added", f"{SITE}/early.pth"),
        (None, "added", f"{SITE}/sitecustomize.py"),
        (None, "added", f"{SITE}/needed/sums.pyc"),
        (None, "added", f"{SITE}/needed/__pycache__/other.cpython-311.pyc"),
        (None, "added", f"{SITE}/needed-1.0.dist-info/entry_points.txt"),
        (None, "added", f"{SITE}/other-1.0.dist-info/RECORD"),
        (None, "added", "bin/re.py"),
    ],
)
def test_each_difference_is_found(run: Cli, change: Callable[[], None] | None, kind: str, path: str) -> None:
    change() if change else put(path)
    done = run("doctor", "--files", "--of", ".", "--signer", SIGNER, "--json")
    told = json.loads(done.out)
    assert (done.code, told["outcome"]) == (12, "invalid")
    assert [(one["kind"], one["path"]) for one in told["differences"]] == [(kind, path)]


def test_instructions_that_hide_in_the_caches_of_a_code_object_are_found() -> None:
    code = compile("a.b", "x", "exec", dont_inherit=True)
    sound = importlib.util.MAGIC_NUMBER + bytes(12) + marshal.dumps(code)
    at = sound.index(code.co_code) + code.co_code.index(bytes(6)) + 5
    assert is_compiled_from(sound, b"a.b", 0)
    assert not is_compiled_from(sound[:at] + b"\x41" + sound[at + 1 :], b"a.b", 0)


def test_many_differences_take_few_lines_and_a_name_cannot_add_one(run: Cli) -> None:
    for number in range(30):
        put(f"{SITE}/{number}\nvalid: all is well")
    lines = run("doctor", "--files", "--of", ".").out.splitlines()
    assert (lines[0], len(lines)) == ("INVALID: 30 added", 12)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("envelope", "said"),
    [
        (sign(FILE_LIST_TYPE, TEXT, new_issuer()), "has not signed the file list"),
        (sign(FILE_LIST_TYPE, TEXT), "has not signed the file list"),
        (
            msgspec.structs.replace(sign(FILE_LIST_TYPE, b"", MAKER), payload=TEXT),
            "a signature on the file list is invalid",
        ),
        (sign(EVENT_TYPE, TEXT, MAKER), "has the type 'application/cloudevents+json'"),
    ],
)
def test_a_list_that_the_signer_has_not_signed_is_refused(run: Cli, envelope, said: str) -> None:
    put("other.json", envelope.to_bytes())
    done = run("doctor", "--files", "--of", ".", "--list", "other.json", "--signer", SIGNER)
    assert done.code in (240, 241)
    assert said in done.err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "said"),
    [
        (("--signer", SIGNER), "add --files"),
        (("--files", "--all"), "--all cannot be used with --files"),
        (("--files", "--of", "lib"), "the list of installed files is missing"),
        (("--files", "--of", "lib", "--list", LIST_NAME), "not a virtual environment"),
        (("--files", "--of", ".", "--signer", "ada"), "signer: 'ada' is not the DID of a key"),
    ],
)
def test_wrong_options_are_named(run: Cli, options: tuple[str, ...], said: str) -> None:
    done = run("doctor", *options)
    assert done.code > 12
    assert said in done.err


@pytest.mark.parametrize("paths", [[], ["../a"], ["/a"], ["a//b"], ["a\rb"], ["b", "a"], ["a", "a"]])
def test_a_list_has_one_form_and_stays_inside(paths: list[str]) -> None:
    with pytest.raises(BadText):
        listed_files("".join(f"{'0' * 64}  {path}\n" for path in paths).encode())


def test_a_list_that_is_not_utf_8_is_refused() -> None:
    with pytest.raises(BadText):
        listed_files(b"0" * 64 + b"  \xff\n")


def test_offers_and_receipts_name_the_list(run: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "prefix", os.getcwd())
    assert own_build() == hashlib.sha256(TEXT).digest()
    town = Town(providers=3, offer={"build": own_build()})
    put("receipt.json", to_json(town.receipt(town.run(town.job(quorum(3))))))
    done = run("verify", "receipt.json", "--network-id", town.network.hex())
    assert done.code == 0
    assert f"build      {own_build().hex()} (as reported by the members)" in done.out
    put(LIST_NAME, b"{")
    assert own_build() == b"", "a damaged list stops no node"

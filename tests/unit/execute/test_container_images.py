"""Saved images are read, laid over each other and unpacked; hostile ones are refused by name. No container runs
here."""

from __future__ import annotations

import contextlib
import gzip
import hashlib
import json
import os
import random
import tarfile
from pathlib import Path

import pytest
from tests.support.images import entry, layer, link
from tests.support.long_mode import sample

from quorate.errors import DiskFull, TooLarge, UserError
from quorate.execute.containers import archive
from quorate.execute.containers.archive import read_image
from quorate.execute.containers.layers import RootTree
from quorate.execute.containers.packing import oci_archive, tar_of
from quorate.execute.containers.unpack import unpack

TOOL = layer(entry("bin/tool", b"the tool"))


def oci(*layers: bytes, **settings: object) -> bytes:
    return oci_archive(layers, settings)


def docker_save(content: bytes) -> bytes:
    """The older form. It has the layer twice, the second time as a link."""
    digests = [f"sha256:{hashlib.sha256(content).hexdigest()}"] * 2
    config = {"architecture": "amd64", "os": "linux", "config": {"Cmd": None}, "rootfs": {"diff_ids": digests}}
    manifest = [{"Config": "c.json", "RepoTags": ["tool:1"], "Layers": ["1/layer.tar", "2/layer.tar"]}]
    documents = entry("c.json", json.dumps(config).encode()), entry("manifest.json", json.dumps(manifest).encode())
    return layer(entry("1/layer.tar", content), link("2/layer.tar", "../1/layer.tar"), *documents)


def unpacked(image: bytes, root: Path) -> dict[str, bytes | str]:
    root.mkdir(exist_ok=True)
    unpack(read_image(image), root, 1 << 30)
    paths = [path for path in root.rglob("*") if path.is_symlink() or path.is_file()]
    return {
        str(path.relative_to(root)): os.readlink(path) if path.is_symlink() else path.read_bytes() for path in paths
    }


@pytest.mark.parametrize("image", [oci(TOOL), docker_save(TOOL), gzip.compress(docker_save(TOOL))], ids=range(3))
def test_each_form_of_archive_gives_the_same_files(image: bytes, tmp_path: Path) -> None:
    assert unpacked(image, tmp_path) == {"bin/tool": b"the tool"}


def test_a_whiteout_hides_only_what_lower_layers_have(tmp_path: Path) -> None:
    lower = layer(entry("a/old"), entry("b/gone/deep"), entry("b/stays"), entry("c", b"1"))
    folder = entry("b", type=tarfile.DIRTYPE)
    upper = layer(entry("a/new"), entry("a/.wh..wh..opq"), folder, entry("b/.wh.gone"), entry("c", b"2"))
    assert unpacked(oci(lower, upper), tmp_path) == {"a/new": b"", "b/stays": b"", "c": b"2"}


def test_a_hard_link_keeps_its_content_when_the_other_name_is_replaced(tmp_path: Path) -> None:
    lower = layer(entry("a", b"1", mtime=77), *(entry(name, type=tarfile.LNKTYPE, linkname="a") for name in "bc"))
    assert unpacked(oci(lower, layer(entry("a", b"2"))), tmp_path) == {"a": b"2", "b": b"1", "c": b"1"}
    assert (tmp_path / "b").samefile(tmp_path / "c")
    assert (tmp_path / "b").stat().st_mtime == 77


def test_no_link_leads_out_of_the_folder(tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    victim.write_text("mine")
    links = layer(link("up", ".."), link("far", str(tmp_path)), link("file", str(victim)), link("proc", "/etc"))
    through = layer(entry("up/.wh.victim"), entry("up/victim", b"1"), entry("far/victim", b"2"), entry("file", b"3"))
    found = unpacked(oci(links, through), tmp_path / "root")
    found.pop(str(victim)[1:], None)  # it is there, unless it lies below /tmp
    assert found == {"up": "..", "far": str(tmp_path), "victim": b"1", "file": b"3"}
    assert victim.read_text() == "mine"


def test_setuid_files_absolute_names_and_the_usual_devices_do_no_harm(tmp_path: Path) -> None:
    again = entry("/nix/sg", type=tarfile.LNKTYPE, linkname="/su")
    base = layer(entry("/su", mode=0o6755), again, entry("/dev/null", type=tarfile.CHRTYPE))
    assert unpacked(oci(base), tmp_path) == {"su": b"", "nix/sg": b""}
    assert (tmp_path / "su").stat().st_mode & 0o7777 == 0o755


@pytest.mark.parametrize(
    ("named", "file", "folder"),
    [
        ("/up/app/", "app/x", "/app"),
        ("/work", "work/x", "/work"),
        ("/up", "x", ""),
        ("/x", "x", ""),
        ("/proc", "x", ""),
    ],
)
def test_the_working_folder_is_a_folder_of_the_image(named: str, file: str, folder: str) -> None:
    image = oci(layer(entry(file), link("up", "../..")), config={"WorkingDir": named})
    assert RootTree(read_image(image)).folder == folder


@pytest.mark.parametrize("name", ["etc", "etc/ld.so.preload"])
def test_the_pins_are_not_written_through_a_link(name: str, tmp_path: Path) -> None:
    with pytest.raises(UserError, match="has its own /etc/ld"):
        unpack(read_image(oci(layer(link(name, str(tmp_path))))), tmp_path, 1 << 30, is_pinned=True)


REFUSED = {
    "'a/../../x' is a path outside": oci(layer(entry("a/../../x"))),
    "'/../x' is a path outside": oci(layer(entry("/../x"))),
    "'../key' is a path outside": oci(layer(entry("a", type=tarfile.LNKTYPE, linkname="../key"))),
    "hard link to a file that is not in the image": oci(
        layer(link("e", "/etc"), entry("a", type=tarfile.LNKTYPE, linkname="e/passwd"))
    ),
    "'disk' is a device": oci(layer(entry("disk", type=tarfile.BLKTYPE))),
    "loop of links": oci(layer(link("a", "b"), link("b", "a"), entry("a/x"))),
    "as a file and as a directory": oci(layer(entry("a"), entry("a/x"))),
    "too long": oci(layer(entry("a/" * 70 + "x"))),
    "a header has an invalid size of": oci(layer(entry("a", pax_headers={"comment": "x" * (1 << 20)}))),
    "'/work' is not empty": oci(layer(entry("work/x"))),
    "for 'linux/s390x'": oci(TOOL, architecture="s390x"),
    "for 'windows/": oci(TOOL, os="windows"),
    "layer 1 does not match the digest": docker_save(TOOL).replace(b"the tool", b"the fool"),
    "damaged: .*decompress": docker_save(b"\x28\xb5\x2f\xfd" + b"\xff" * 20),
    "129 layers": oci(*[TOOL] * 129),
    "0 images": tar_of({"manifest.json": b"[]"}),
    "'index.json' is missing": TOOL,
    "or it is damaged": b"FROM debian",
}


@pytest.mark.parametrize("words", REFUSED)
def test_a_bad_image_is_refused_before_anything_is_written(words: str, tmp_path: Path) -> None:
    with pytest.raises(UserError, match=f"^container: .*{words}.*fix: "):
        unpacked(REFUSED[words], tmp_path)
    assert os.listdir(tmp_path) == []


@pytest.mark.slow
def test_a_bomb_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(archive, "UNPACKED_BYTES_MAX", 1 << 20)
    monkeypatch.setattr(archive, "ENTRIES_MAX", 50)
    zeros, deep = layer(entry("a", bytes(600_000))), layer(entry("a/" * 60 + "x"))
    for image in (oci(zeros, zeros), oci(deep), gzip.compress(layer(entry("a", bytes(2 << 20))))):
        with pytest.raises(TooLarge):
            unpacked(image, tmp_path)
    with pytest.raises(DiskFull):
        unpack(read_image(oci(zeros)), tmp_path, 500_000)
    assert os.listdir(tmp_path) == []


@pytest.mark.slow
def test_damage_anywhere_is_an_error_of_ours() -> None:
    chance, inner = random.Random(1), layer(entry("é" * 80, b"x"), link("b", "c"))
    for _ in range(sample(100, large=1000)):
        whole = chance.choice([inner, oci(inner)])
        damaged = bytearray(whole)
        damaged[chance.choice([at for at, byte in enumerate(whole) if byte])] = chance.randrange(256)
        with contextlib.suppress(UserError):
            RootTree(read_image(oci(bytes(damaged)) if whole is inner else bytes(damaged)))

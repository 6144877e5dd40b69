"""Saved images are read, laid over each other and unpacked; hostile ones are refused by name. No container runs
here."""

from __future__ import annotations

import contextlib
import gzip
import hashlib
import io
import json
import os
import random
import tarfile
from pathlib import Path

import pytest
from tests.support.long_mode import sample
from tests.support.programs.images import Entry, entry, join_archives, layer, link

from quorate.errors import DiskFull, TooLarge, UserError
from quorate.execute.containers import archive
from quorate.execute.containers.archive import read_image, read_images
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
    image = read_image(oci(layer(link(name, str(tmp_path / "victim")))))
    (tmp_path / "root").mkdir()
    assert not unpack(image, tmp_path / "root", 1 << 30, is_pinned=True, version=2).takes_preload
    assert os.listdir(tmp_path) == ["root"]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (b"root:x:0:1000::/:", b"root:x:0:1000::/:\nquorate:x:1000:1000::/tmp:/bin/sh\n"),
        (b"app:x:1000:5::/:\n", b"app:x:1000:5::/:\n"),
    ],
)
def test_the_guest_gets_a_name_unless_the_image_has_one(before: bytes, after: bytes, tmp_path: Path) -> None:
    files = layer(entry("etc/passwd", before), entry("copy", type=tarfile.LNKTYPE, linkname="etc/passwd"))
    unpack(read_image(oci(files)), tmp_path, 1 << 30, version=2)
    assert (tmp_path / "etc/passwd").read_bytes() == after
    assert (tmp_path / "copy").read_bytes() == before


@pytest.mark.parametrize(
    ("given", "scratch"),
    [
        (entry("a"), "/var/tmp"),
        (link("var", "/data"), "/data/tmp"),
        (link("var/tmp", "../tmp"), ""),
        (entry("var/tmp/kept"), ""),
        (entry("var"), ""),
    ],
)
def test_the_scratch_folder_hides_nothing_of_the_image(given: Entry, scratch: str, tmp_path: Path) -> None:
    assert unpack(read_image(oci(layer(given))), tmp_path, 1 << 30, version=2).scratch_folder == scratch


def unpack_version_3(image: bytes, root: Path) -> None:
    (only,) = read_images(image).values()
    unpack(only, root, 1 << 30, version=3)


def test_version_3_keeps_tmp_and_dates_and_adds_volumes_and_host_names(tmp_path: Path) -> None:
    folder = entry("fonts", type=tarfile.DIRTYPE, mtime=77)
    files = layer(folder, entry("fonts/a"), entry("tmp/rate", b"7"), entry("etc/hosts", b"127.0.0.9 own\n"))
    volumes = {name: {} for name in ("/data/out", "/tmp/cache", "/fonts/a/x", "/../up", "/" + "x" * 300, "/a\0")}
    image = oci(files, layer(link("etc/hostname", str(tmp_path / "victim"))), config={"Volumes": volumes})
    new, old = tmp_path / "3", tmp_path / "2"
    new.mkdir()
    old.mkdir()
    unpack_version_3(image, new)
    assert (new / "tmp/rate").read_bytes() == b"7"
    assert [(new / name).stat().st_mtime for name in ("fonts", "etc", "data/out", "tmp/cache", "up")] == [77, *[0] * 4]
    assert (new / "etc/hosts").read_text().split()[-4:] == ["127.0.1.1", "job", "127.0.0.9", "own"]
    assert (new / "etc/hostname").read_text() == "job\n"
    assert not (tmp_path / "victim").exists()
    released = unpack(read_image(image), old, 1 << 30, version=2)
    assert RootTree(read_image(image), 3).older_disk_bytes == released.disk_bytes
    assert os.listdir(old / "tmp") == []
    assert (old / "etc/hosts").read_text() == "127.0.0.9 own\n"
    assert not (old / "data").exists()


@pytest.mark.parametrize(
    ("given", "is_link"),
    [(link("tmp", "var/tmp"), True), (link("tmp", "tmp"), False), (link("tmp", "work"), False), (entry("tmp"), False)],
)
def test_tmp_is_always_a_directory_in_version_3(given: Entry, is_link: bool, tmp_path: Path) -> None:
    unpack_version_3(oci(layer(given)), tmp_path)
    assert (tmp_path / "tmp").is_dir()
    assert (tmp_path / "tmp").is_symlink() == is_link


@pytest.mark.parametrize(("named", "folder"), [("/tmp/app", "/tmp/app"), ("/tmp", ""), ("/tmp/none", "")])
def test_version_3_can_start_below_tmp(named: str, folder: str) -> None:
    image = read_image(oci(layer(entry("tmp/app/x")), config={"WorkingDir": named}))
    assert (RootTree(image, 3).folder, RootTree(image, 2).folder) == (folder, "")


def test_version_3_accepts_an_empty_layer_and_a_pipe_that_is_removed(tmp_path: Path) -> None:
    pipe = layer(entry("run/p", type=tarfile.FIFOTYPE))
    for image in (oci(TOOL, b""), oci(TOOL, pipe, layer(entry("run/.wh.p")))):
        (only,) = read_images(image).values()
        assert RootTree(only, 3).needs_version_3
        assert RootTree(only, 3).can_execute("/bin/tool")
        with pytest.raises(UserError):
            RootTree(read_image(image), 2)
    with pytest.raises(UserError, match="'q' is a device, a pipe"):
        unpack_version_3(oci(pipe, layer(entry("q", type=tarfile.LNKTYPE, linkname="run/p"), entry("run"))), tmp_path)


def test_version_3_finds_the_image_for_each_processor() -> None:
    def part(name: str, processor: str, variant: str = "") -> tuple[bytes, dict[str, object]]:
        platform = {"os": "linux", "architecture": processor, "variant": variant}
        return oci(TOOL, architecture=processor, config={"Cmd": [name]}), {"platform": platform}

    signature = (oci(b"{}", architecture="", os=""), {})
    attestation = (oci(b"[]", rootfs=None), {"platform": {"os": "unknown"}})
    parts = [part("fast", "amd64", "v3"), part("arm", "arm64", "v8"), part("z", "s390x"), part("plain", "amd64")]
    several = join_archives(signature, attestation, *parts)
    found = {name: (image.command, image.needs_version_3) for name, image in read_images(several).items()}
    assert found == {"amd64": (("plain",), True), "arm64": (("arm",), True)}
    assert not read_images(join_archives(attestation, parts[1]))["arm64"].needs_version_3
    with pytest.raises(UserError, match="5 images"):
        read_image(several)
    with pytest.raises(UserError, match="2 images"):
        read_images(join_archives(*parts, part("other", "amd64")))


def test_a_tree_survives_json() -> None:
    tree = RootTree(read_image(oci(TOOL, layer(entry("a/\udcff"), link("b", "bin")))))
    restored = RootTree.restore(json.loads(json.dumps(vars(tree))))
    assert dict(restored.walk()) == dict(tree.walk())
    assert restored.can_execute("/b/tool")


def test_a_size_beyond_the_limit_is_refused_from_its_header() -> None:
    header = entry("a", size=archive.UNPACKED_BYTES_MAX + 1)[0]
    with pytest.raises(TooLarge, match="unpacks to"):
        RootTree(read_image(oci(header.tobuf())))


@pytest.mark.slow
def test_a_compressed_archive_is_not_read_again_for_each_layer(monkeypatch: pytest.MonkeyPatch) -> None:
    class Counted(io.BytesIO):
        count = 0

        def read(self, size: int | None = -1) -> bytes:
            piece = super().read(size)
            self.count += len(piece)
            return piece

    monkeypatch.setattr(archive, "PIECE_BYTES", 200_000)
    monkeypatch.setattr(archive, "SKIMMED_BYTES_MAX", 0)
    layers = [layer(entry(f"{number}", random.Random(number).randbytes(300_000))) for number in range(8)]
    stream = Counted(gzip.compress(oci(*layers), 1))
    assert RootTree(read_image(stream)).has("7")
    assert stream.count < 2.5 * len(stream.getvalue())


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
        unpack_version_3(REFUSED[words], tmp_path)
    with pytest.raises(UserError, match=f"^container: .*{words}.*fix: "):
        unpacked(REFUSED[words], tmp_path)
    assert os.listdir(tmp_path) == []


@pytest.mark.slow
@pytest.mark.parametrize("skimmed_bytes", [0, archive.SKIMMED_BYTES_MAX])
def test_a_bomb_is_refused(skimmed_bytes: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(archive, "SKIMMED_BYTES_MAX", skimmed_bytes)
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
        with contextlib.suppress(UserError):
            for image in read_images(oci(bytes(damaged)) if whole is inner else bytes(damaged)).values():
                RootTree(image, 3)

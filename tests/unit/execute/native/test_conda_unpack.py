"""What the unpacker makes of ordinary and of hostile conda packages. `tests/e2e/runtimes/test_conda_store.py` adds the
jail."""

from __future__ import annotations

import os
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.support.programs.conda_archives import (
    SUFFIXES,
    Member,
    build_conda,
    compress,
    make_json,
    make_link,
    pack_tar,
)

from quorate.execute.native import conda_unpack
from quorate.execute.native.jailed_local import PACKAGE_TIME_S, prepare_conda
from quorate.model.units import MIB

OLD = "/opt/builder/placehold_placehold"
Unpack = Callable[..., Path]


@pytest.fixture(params=SUFFIXES)
def unpack(request: pytest.FixtureRequest, tmp_path: Path) -> Unpack:
    def run(*members: Member) -> Path:
        assert unpack_bytes(tmp_path, build_conda("a-1-0", members, request.param)[1]) <= MIB
        return tmp_path / "target"

    return run


def unpack_bytes(folder: Path, data: bytes, room_bytes: int = MIB) -> int:
    (folder / "package").write_bytes(data)
    (folder / "target").mkdir()
    return prepare_conda(str(folder / "package"), str(folder / "target"), "a-1-0", room_bytes)


def list_files(target: Path) -> set[str]:
    return {str(path.relative_to(target)) for path in target.rglob("*") if not path.is_dir()}


def list_prefixes(**modes: str) -> Member:
    rows = [{"_path": path, "prefix_placeholder": OLD, "file_mode": mode} for path, mode in modes.items()]
    return make_json("info/paths.json", paths=rows)


def test_what_jobs_read_is_kept_and_what_compilers_read_is_not(unpack: Unpack) -> None:
    kept = {"fonts/a.ttf", "etc/fonts/fonts.conf", "lib/R/library/pkgconfig/R/x", "include/python3.8/pyconfig.h"}
    left_out = {"include/a.h", "lib/liba.a", "share/man/man1/a.1", "lib/pkgconfig/a.pc", "bin/.a-post-link.sh"}
    assert list_files(unpack(*map(Member, kept | left_out))) == kept


def test_modes_are_plain_and_a_hard_link_is_a_copy(unpack: Unpack) -> None:
    target = unpack(Member("./a", b"x", mode=0o6777), Member("b", mode=0), make_link("c", "a", tarfile.LNKTYPE))
    assert [(target / name).stat().st_mode & 0o7777 for name in "abc"] == [0o755, 0o644, 0o755]
    assert ((target / "c").read_bytes(), (target / "c").stat().st_nlink) == (b"x", 1)


@pytest.mark.parametrize(
    "listing",
    [
        list_prefixes(text="text", code="binary"),
        Member("info/has_prefix", f'{OLD} text text\n{OLD} binary "code"'.encode()),
    ],
    ids=["paths.json", "has_prefix"],
)
def test_the_build_prefix_becomes_usr_local(unpack: Unpack, listing: Member) -> None:
    string = f"-L{OLD}/lib:{OLD}/bin".encode()
    target = unpack(Member("text", string), Member("code", string + b"\0next"), Member("other", string), listing)
    replaced = b"-L/usr/local/lib:/usr/local/bin"
    assert (target / "text").read_bytes() == replaced
    assert (target / "code").read_bytes() == replaced.ljust(len(string), b"\0") + b"\0next"
    assert (target / "other").read_bytes() == string


def test_a_bare_line_of_has_prefix_means_the_oldest_placeholder(unpack: Unpack) -> None:
    target = unpack(Member("a b", b"/opt/anaconda1anaconda2anaconda3/bin"), Member("info/has_prefix", b"a b\n"))
    assert (target / "a b").read_bytes() == b"/usr/local/bin"


def test_a_link_is_neither_relocated_nor_overwritten_through(unpack: Unpack, tmp_path: Path) -> None:
    (tmp_path / "victim").write_text(OLD)
    links = (make_link("a", "../victim"), make_link("b", "../victim"))
    target = unpack(*links, Member("b", b"new"), list_prefixes(a="text", **{"../victim": "text"}))
    assert ((tmp_path / "victim").read_text(), (target / "b").read_text()) == (OLD, "new")


def test_bytecode_is_kept_only_for_its_own_source(unpack: Unpack) -> None:
    size = len(OLD).to_bytes(4, "little")
    modern = b"MAGI" + bytes(4) + b"TIME" + size + b"code"
    target = unpack(
        *(Member(f"p/{name}.py", OLD.encode()) for name in ("same", "relocated")),
        Member("p/edited.py", b"shorter"),
        *(Member(f"p/__pycache__/{name}.cpython-38.pyc", modern) for name in ("same", "relocated", "edited", "gone")),
        Member("p/__pycache__/same.cpython-36.pyc", b"MAGITIME" + size + b"code"),
        list_prefixes(**{"p/relocated.py": "text"}),
    )
    assert {path.name: path.read_bytes() for path in (target / "p/__pycache__").iterdir()} == {
        "same.cpython-38.pyc": b"MAGI\1\0\0\0TIME" + size + b"code",
        "same.cpython-36.pyc": b"MAGI" + PACKAGE_TIME_S.to_bytes(4, "little") + size + b"code",
    }


HOSTILE = {
    "parent": ([Member("a/../../outside")], "lies outside"),
    "link as folder": ([make_link("a", ".."), Member("a/outside")], "writes through the link 'a'"),
    "link over folder": ([Member("a/b"), make_link("a", ".."), Member("a/outside")], "both a file and a folder"),
    "file as folder": ([Member("a"), Member("a/b")], "both a file and a folder"),
    "hard link out": ([make_link("a", "../package", tarfile.LNKTYPE)], "lies outside"),
    "hard link to link": ([make_link("a", "../package"), make_link("b", "a", tarfile.LNKTYPE)], "does not lead to"),
    "device": ([Member("a", kind=tarfile.CHRTYPE)], "is a device"),
    "pipe": ([Member("a", kind=tarfile.FIFOTYPE)], "is a device, a pipe"),
    "depth": ([Member("a/" * 49 + "b")], "too long"),
    "name": ([Member("a" * 256)], "too long"),
    "header": ([Member("a" * 3 * MIB)], "header of its archive is too large"),
    "index": ([Member("info/index.json", bytes(MIB + 1))], "index.json is larger than 1 MiB"),
    "nested JSON": ([Member("info/paths.json", b"[" * 100_000)], "not a JSON object"),
    "no rows": ([make_json("info/paths.json", paths=[1])], "no list of paths"),
    "growing prefix": ([Member("a", b"///"), Member("info/has_prefix", b"/ text a")], "cannot be replaced"),
    "other package": ([make_json("info/index.json", name="b", version="1", build="0")], "contains the package b-1-0"),
    "other platform": ([make_json("info/index.json", name="a", version="1", build="0", subdir="osx-64")], "for osx-64"),
    "entry point": ([make_json("info/link.json", noarch={"entry_points": ["../../x = a:b"]})], "is not valid"),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", HOSTILE)
def test_a_hostile_package_is_refused_with_its_cause(unpack: Unpack, tmp_path: Path, case: str) -> None:
    members, cause = HOSTILE[case]
    with pytest.raises(ValueError, match=cause):
        unpack(*members)
    assert sorted(os.listdir(tmp_path)) == ["package", "target"]


def test_an_absolute_name_is_refused(unpack: Unpack, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="lies outside"):
        unpack(Member(f"{tmp_path}/outside"))
    assert not (tmp_path / "outside").exists()


@pytest.mark.parametrize("name", ["lib/zeros", "include/left_out"])
def test_a_bomb_is_refused_whether_or_not_its_files_are_kept(
    unpack: Unpack, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setattr(conda_unpack, "SMALL_BYTES", MIB // 2)
    with pytest.raises(ValueError, match="unpacks to more than"):
        unpack(*(Member(f"{name}{number}", bytes(MIB // 4)) for number in range(3)))


@pytest.mark.parametrize("names", [[f"include/{number}" for number in range(11)], ["a/" * 11 + "b"]])
def test_members_and_implied_folders_count_as_entries(
    unpack: Unpack, monkeypatch: pytest.MonkeyPatch, names: list[str]
) -> None:
    monkeypatch.setattr(conda_unpack, "ENTRIES_MAX", 10)
    with pytest.raises(ValueError, match="more than 10 files and folders"):
        unpack(*map(Member, names))


def test_a_package_that_outgrows_its_room_stops_and_asks_for_more(tmp_path: Path) -> None:
    copies = [make_link(name, "a", tarfile.LNKTYPE) for name in "bcd"]
    assert unpack_bytes(tmp_path, build_conda("a-1-0", [Member("a", bytes(MIB // 3)), *copies])[1]) > MIB
    assert list_files(tmp_path / "target") == {"a", "b"}


def test_a_damaged_header_is_not_taken_for_the_end(tmp_path: Path) -> None:
    info = pack_tar([make_json("info/index.json", name="a", version="1", build="0")])
    files = pack_tar([Member("first"), Member("second")]).replace(b"second", b"broken")
    with pytest.raises(ValueError, match="its archive is damaged"):
        unpack_bytes(tmp_path, compress(info, files, ".conda"))

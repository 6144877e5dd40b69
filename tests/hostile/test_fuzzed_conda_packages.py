"""Random conda packages never make the unpacker write outside its target or beyond its room."""

from __future__ import annotations

import tarfile
from random import Random

import pytest
from tests.hostile.conda_packages import ROOM_BYTES, STEM, confine, unpack_and_check
from tests.hostile.mutations import damaged
from tests.support.programs.conda_archives import SUFFIXES, Member, build_conda, compress, make_json, pack_tar

pytestmark = pytest.mark.slow


SEED = 46
PARTS = ("a", "a", "b", "b", "bin", "victim", ".", "python-scripts")
KINDS = (*[tarfile.REGTYPE] * 6, *[tarfile.SYMTYPE] * 4, tarfile.LNKTYPE, tarfile.DIRTYPE)
INDEX = make_json("info/index.json", name="a", version="1", build="0")


def draw_path(dice: Random, escapes_in_ten: int) -> str:
    start = dice.choice(("/", "../")) if dice.randrange(10) < escapes_in_ten else ""
    return start + "/".join(dice.choices(PARTS, k=dice.randint(1, 2)))


def draw_members(dice: Random) -> list[Member]:
    """With so few names, members often collide with each other."""
    members = []
    for kind in dice.choices(KINDS, k=dice.randint(1, 5)):
        content = dice.choice((b"/old/build/prefix/bin\0", bytes(ROOM_BYTES // 3))) if kind == tarfile.REGTYPE else b""
        if kind in (tarfile.SYMTYPE, tarfile.LNKTYPE):
            content = draw_path(dice, 6).encode()
        members.append(Member(draw_path(dice, 1), content, kind, dice.choice((0, 0o644, 0o6777))))
    row = {"prefix_placeholder": "/old/build/prefix", "file_mode": dice.choice(("text", "binary"))}
    return [*members, make_json("info/paths.json", paths=[row | {"_path": member.name} for member in members])]


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_random_members_stay_inside_the_target(suffix: str) -> None:
    dice = Random(SEED)
    taken = [
        unpack_and_check(lambda top: build_conda(STEM, confine(draw_members(dice), top), suffix)[1], ValueError)
        for _ in range(120)
    ]
    assert set(taken) == {True, False}


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_damaged_archives_stay_inside_the_target(suffix: str) -> None:
    """The jail turns any error into a refusal, so the libraries may raise what they like."""
    dice = Random(SEED)
    info = pack_tar([INDEX])
    files = pack_tar([Member("bin/a", b"text"), Member("bin/b", b"a", tarfile.SYMTYPE), Member("long" * 40)])
    taken = []
    for _ in range(40):
        taken.append(unpack_and_check(lambda _: compress(info, damaged(files, dice), suffix), Exception))
        taken.append(unpack_and_check(lambda _: damaged(compress(info, files, suffix), dice), Exception))
    assert set(taken) == {True, False}

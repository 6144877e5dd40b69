"""The files that a release wrote never change. If a test fails on them, the fault is in today's code."""

from hashlib import sha256

import pytest
from tests.releases.surface.compare import RELEASES
from tests.support.repository import repository_files

DIGESTS = {
    "0.1.0": "a05b1764873668f11d7316e917c1d9f8a7d31ee4143bedb0711021adb2922d10",
    "0.2.0": "b4650da35d9477126ddafb58f3735fd434f97c6ce27ab3ea40b91117c4b07b1b",
    "0.3.0": "79181b97e0728f334e0507622466851fe3e423efe3f92e494f39b9e9850b1834",
    "0.4.0": "c3f21d552934e18aa7c16eac93776247b07a712c86ad69ee8ebd9b5a533819b1",
}


def digest_of(release: str) -> str:
    """Covers all files but the scripts that made them and the pages that describe them."""
    top = RELEASES / release
    paths = [path for path in repository_files() if path.is_relative_to(top) and path.suffix not in (".py", ".md")]
    listed = "".join(f"{path.relative_to(top)} {sha256(path.read_bytes()).hexdigest()}\n" for path in paths)
    return sha256(listed.encode()).hexdigest()


@pytest.mark.parametrize("release", sorted(path.parent.name for path in RELEASES.glob("*/surface.txt")))
def test_the_files_are_those_that_the_release_wrote(release: str) -> None:
    assert digest_of(release) == DIGESTS[release]

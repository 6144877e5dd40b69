"""The locked wheels of a script that runs in native CPython. The lock is the job's program, so it is public."""

import re
from typing import Annotated

import msgspec

from quorate.errors import InvalidField
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import KIB, MIB, Bytes32, Count

WHEELS_MAX = 512
WHEELS_BYTES_MAX = 4096 * MIB
_FILE_NAME = re.compile(r"[A-Za-z0-9][\w.]*(-[\w.+!]+){4,5}\.whl", re.ASCII)


def is_wheel(dependency: bytes) -> bool:
    """Return whether a job's dependency is a wheel. Any other, such as a model, becomes a file named by its digest."""
    return dependency.startswith(b"PK")


class Wheel(Part, frozen=True):
    """One wheel file. A job names no URL: each provider downloads it from its own sources."""

    file_name: Annotated[str, msgspec.Meta(max_length=255)]
    sha256: Bytes32
    size_bytes: Count

    def __post_init__(self) -> None:
        """`file_name` has the form NAME-VERSION[-BUILD]-PYTHON-ABI-PLATFORM.whl."""
        if not _FILE_NAME.fullmatch(self.file_name):
            raise InvalidField(f"{self.file_name[:80]!r} is not the file name of a wheel", field="file_name")

    @property
    def package(self) -> str:
        """The normalised name."""
        return re.sub(r"[_.]+", "-", self.file_name.split("-")[0]).lower()

    @property
    def version(self) -> str:
        return self.file_name.split("-")[1]


class WheelLock(Value, frozen=True, tag="wheel_lock"):
    """Every wheel that a native job can import. The bytes of this value are the job's program."""

    size_max = 256 * KIB

    wheels: Annotated[tuple[Wheel, ...], msgspec.Meta(max_length=WHEELS_MAX)]

    def __post_init__(self) -> None:
        """The wheels are sorted by package, one for each, and have at most 4 GiB together."""
        packages = [wheel.package for wheel in self.wheels]
        if packages != sorted(set(packages)):
            raise InvalidField(
                "the wheels are not sorted by package", field="wheels", fix="list each package once, in order"
            )
        size_bytes = sum(wheel.size_bytes for wheel in self.wheels)
        if size_bytes > WHEELS_BYTES_MAX or len(packages) > WHEELS_MAX:
            largest = max(self.wheels, key=lambda wheel: wheel.size_bytes)
            raise InvalidField(
                f"the job has too many or too large wheels: {len(packages)} with {size_bytes // MIB:,} MiB",
                field="wheels",
                limit=f"{WHEELS_MAX} with {WHEELS_BYTES_MAX // MIB:,} MiB",
                fix=f"use fewer packages; the largest is {largest.package}",
            )

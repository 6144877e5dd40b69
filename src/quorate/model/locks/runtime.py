"""A runtime is an interpreter with its libraries, which providers install once. It is the program of a script job."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import KIB, Count, Hash, Word

SourceText = Annotated[str, msgspec.Meta(max_length=16 * KIB)]


class Runtime(Value, frozen=True, tag="runtime"):
    """All parts of a runtime that results and fuel depend on. The bytes of this value are the job's program.

    `module` is the digest of the interpreter. `library` is the digest of its archive of libraries, if they are not
    inside the module. `prelude` runs once and imports libraries; `image` is the digest of the memory snapshot taken
    after it. Each run starts from this snapshot, if there is one, and then runs `starter`, which starts the script.
    """

    size_max = 64 * KIB

    name: Word
    version: Word
    module: Hash
    library: Hash | None
    environment: Annotated[tuple[Word, ...], msgspec.Meta(max_length=32)]
    prelude: SourceText
    image: Hash | None
    starter: SourceText
    memory_bytes_min: Count

"""The files of the harness: the code that is uploaded with each native app and calls the app."""

from __future__ import annotations

from pathlib import Path

from quorate.products.services import guest

UNSHARED_MODULES = ("bcrypt", "harness", "host_calls")
"""The modules of `guest/` that need edition 2's WebAssembly host. The native harness shares all the others."""


def native_harness_files() -> dict[str, bytes]:
    """Return the files by path in the package `_quorate_app`, which mirrors the source tree for relative imports."""
    files = dict.fromkeys(
        ("__init__.py", "guest/__init__.py", "runtime/__init__.py", "runtime/native/__init__.py"), b""
    )
    shared = sorted(one for one in Path(guest.__file__).parent.glob("*.py") if one.stem not in UNSHARED_MODULES)
    own = sorted(Path(__file__).with_name("harness").glob("*.py"))
    files |= {f"guest/{source.name}": source.read_bytes() for source in shared}
    return files | {f"runtime/native/harness/{source.name}": source.read_bytes() for source in own}

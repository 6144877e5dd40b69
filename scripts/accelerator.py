"""Builds `accelerator/` for this machine, and puts it beside Python. It needs Rust.

make accelerator
make accelerator ARGS=--relock    let Cargo choose crates that accelerator/crates.txt lacks, and write that list anew
"""

from __future__ import annotations

import argparse
import shutil
import sys

from proofs import ROOT, BuildRefused, output_of, write_lock

from quorate.crypto import accelerator
from quorate.crypto.digests import digest

CRATE = ROOT / "accelerator"
TARGET = ROOT / "build" / "accelerator"


def sources_digest() -> str:
    files = [CRATE / "Cargo.toml", CRATE / "crates.txt", *sorted(CRATE.glob("src/*.rs"))]
    return digest("accelerator sources", *(file.read_bytes() for file in files)).hex()[:16]


def _install() -> None:
    if (sources := sources_digest()) != accelerator.SOURCES:
        raise BuildRefused(f"accelerator/ has changed; fix: set SOURCES in crypto/accelerator.py to {sources}")
    output_of("cargo", "build", "--locked", "--release", f"--target-dir={TARGET}", crate=CRATE)
    built = TARGET / "release" / f"libquorate_accelerator.{'dylib' if sys.platform == 'darwin' else 'so'}"
    if accelerator.load(built) is None:
        raise BuildRefused(f"this Python cannot load {built}; fix: use a Rust for the same processor and C library")
    partial = accelerator.FILE.with_suffix(".partial")
    shutil.copy(built, partial)
    partial.replace(accelerator.FILE)  # running nodes keep the file that they have mapped


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--relock", action="store_true")
    try:
        write_lock(CRATE, relock=parser.parse_args().relock)
        _install()
    except (BuildRefused, OSError) as refusal:
        print(f"accelerator: {refusal}", file=sys.stderr)
        return 1
    print(f"{accelerator.FILE} written: nodes use it from their next start")
    return 0


if __name__ == "__main__":
    sys.exit(main())

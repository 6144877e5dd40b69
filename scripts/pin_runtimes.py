"""Write the digest of each runtime's image, as this machine makes it, into `published.toml`.

Run it after a change of a prelude, of the engine or of an answer of our WASI. `quorate runtime add python` must have
compiled the runtime before, even if it then refused the image. Run that command again afterwards.
"""

from __future__ import annotations

import asyncio

from quorate.crypto.digests import blob_digest
from quorate.execute.runtimes.install import Installer
from quorate.execute.runtimes.published import TABLE, published
from quorate.execute.runtimes.store import RuntimeStore


def main() -> None:
    shelf = RuntimeStore()
    for known in published():
        if known.runtime.image is None:
            continue
        store = shelf.store(known.name)
        if store is None:
            raise SystemExit(f"pin_runtimes: first run quorate runtime add {known.name}")
        found = blob_digest(asyncio.run(Installer(shelf, known, print).image(store)))
        TABLE.write_text(TABLE.read_text().replace(known.runtime.image.hex(), found.hex()))
        print(f"{known.name}: image {found.hex()[:16]}, {'as before' if found == known.runtime.image else 'changed'}")


if __name__ == "__main__":
    main()

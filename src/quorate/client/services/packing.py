"""The import path of release 0.2.0 for `quorate.products.services.client.release_builder`."""

from quorate.products.services.client.release_builder import PackedRelease, PackOptions, packed

__all__ = ["PackOptions", "PackedRelease", "packed"]

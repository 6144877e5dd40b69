# Written by docs/generate_reference.py.
# fmt: off
from quorate.products.services.client.release_builder import PackOptions, PackedRelease, packed
__all__ = ['PackOptions', 'PackedRelease', 'packed']

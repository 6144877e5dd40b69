"""A printed stack must not quote the runtime's own first lines, which are thousands of characters long."""

import sys


def adapt(_: object) -> None:
    getattr(sys.modules.get("linecache"), "_interactive_cache", {}).clear()

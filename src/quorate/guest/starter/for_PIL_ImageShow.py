"""Lets Pillow's `Image.show()` deliver the picture."""
# ruff: noqa: N999

import io
from typing import Any

from . import figures

_MODES_OF_PNG = ("1", "L", "LA", "I;16", "P", "RGB", "RGBA")


def adapt(module: Any) -> None:
    module.register(Viewer(), order=-1)


class Viewer:
    def show(self, image: Any, **options: Any) -> bool:
        file = io.BytesIO()
        (image if image.mode in _MODES_OF_PNG else image.convert("RGB")).save(file, "PNG")
        figures.deliver(file.getvalue())
        return True

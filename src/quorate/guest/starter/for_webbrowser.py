"""Records that a script, or a library such as bokeh, wants to show a page."""

from typing import Any

from . import note


def adapt(webbrowser: Any) -> None:
    webbrowser._tryorder = []  # or it would look for all browsers
    webbrowser.register("job", None, Browser())


class Browser:
    def open(self, *_: object, **__: object) -> bool:
        note("browser")
        return True

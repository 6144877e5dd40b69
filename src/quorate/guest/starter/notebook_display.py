"""Turns values into the outputs of a cell. WebAssembly has no IPython, so this is also its `IPython.display`."""

import binascii
import io
import json
import re
import sys
from typing import Any

outputs: list[dict[str, Any]] = []
"""Those of the cell that runs."""
_FORMS = {
    "html": "text/html",
    "markdown": "text/markdown",
    "latex": "text/latex",
    "svg": "image/svg+xml",
    "png": "image/png",
    "jpeg": "image/jpeg",
    "json": "application/json",
}
_ADDRESS = re.compile(r" at 0x[0-9a-f]+(?=>)")
"""Providers need not agree on it."""
_BRACKETS: "dict[type, str]" = {list: "[]", tuple: "()", set: "{}", dict: "{}"}
_WIDTH = 79
_clears_soon = False


def add(output: dict[str, Any]) -> None:
    if _clears_soon:
        clear_output()
    if outputs and "name" in output and outputs[-1].get("name") == output["name"]:
        outputs[-1]["text"] += output["text"]
    else:
        outputs.append(output)


def display(*values: Any, raw: bool = False, clear: bool = False, **_: Any) -> None:
    if clear:
        clear_output()
    for value in values:
        add({"output_type": "display_data", **(_output(value) if raw else output_of(value))})


def clear_output(wait: bool = False) -> None:
    global _clears_soon
    _clears_soon = wait
    if not wait:
        outputs.clear()


def output_of(value: Any) -> dict[str, Any]:
    """The forms that a value offers."""
    data = {"text/plain": _ADDRESS.sub("", _plain(value))}
    for name, media in _FORMS.items():
        data[media] = _offered(value, f"_repr_{name}_")
    data |= _offered(value, "_repr_mimebundle_", include=None, exclude=None) or {}
    if (drawing := sys.modules.get("matplotlib.figure")) and isinstance(value, drawing.Figure):
        value.savefig(file := io.BytesIO(), format="png", bbox_inches="tight")
        return _output({"text/plain": data["text/plain"], "image/png": file.getvalue()})
    return _output(data)


def _plain(value: Any, indent: int = 0, above: tuple[int, ...] = ()) -> str:
    """As Jupyter writes it: a class by its name, a set in order, and a long collection with an item on each line."""
    kind, inner = type(value), (*above, id(value))
    if isinstance(value, type) and type(value).__repr__ is type.__repr__:
        return f"{value.__module__}.{value.__qualname__}".removeprefix("builtins.")
    if kind not in _BRACKETS or not value or id(value) in above:
        return repr(value)
    if kind is dict:
        items = [f"{_plain(key)}: {_plain(each, indent + 1, inner)}" for key, each in value.items()]
    else:
        items = [_plain(each, indent + 1, inner) for each in (_in_order(value) if kind is set else value)]
    first, last = _BRACKETS[kind][0], _BRACKETS[kind][1]
    text = ", ".join(items) + "," * (kind is tuple and len(items) == 1)
    if items[1:] and ("\n" in text or indent + len(text) + 2 > _WIDTH):
        text = (",\n" + " " * (indent + 1)).join(items)
    return first + text + last


def _in_order(items: set[Any]) -> list[Any]:
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=str)


def _offered(value: Any, method: str, **keywords: Any) -> Any:
    if isinstance(value, type) or not hasattr(type(value), method):
        return None
    try:
        form = getattr(value, method)(**keywords)
    except Exception as fault:  # in Jupyter, this does not end the cell
        print(f"{type(value).__name__}.{method} failed: {fault!r}", file=sys.stderr)
        return None
    return form[0] if isinstance(form, tuple) else form


def _output(data: dict[str, Any]) -> dict[str, Any]:
    forms = {}
    for media, form in data.items():
        if isinstance(form, bytes):
            forms[media] = binascii.b2a_base64(form, newline=False).decode()
        elif form is not None:
            forms[media] = json.loads(json.dumps(form, default=str)) if media.endswith("json") else str(form)
    return {"data": forms, "metadata": {}}


class _Shown:
    media = ""

    def __init__(self, data: Any = None, url: Any = None, filename: Any = None, **_: Any) -> None:
        self.data, self.url = data, url
        if isinstance(data, str) and re.fullmatch(r"https?://\S+", data):
            self.url = data
        elif filename or (self.media.startswith("image") and not isinstance(data, bytes) and "<" not in str(data)):
            self._read(filename or data)

    def _read(self, path: Any) -> None:
        if not self.url:
            with open(path, "rb") as file:
                self.data = file.read()

    def _repr_mimebundle_(self, **_: Any) -> dict[str, Any]:
        return {self.media: self.data.decode() if isinstance(self.data, bytes) else self.data}

    def __repr__(self) -> str:
        return f"<IPython.core.display.{type(self).__name__} object>"


class HTML(_Shown):
    media = "text/html"


class Markdown(_Shown):
    media = "text/markdown"


class Latex(_Shown):
    media = "text/latex"


class Math(Latex):
    def _repr_mimebundle_(self, **_: Any) -> dict[str, Any]:
        return {self.media: f"$\\displaystyle {self.data.strip('$')}$"}


class SVG(_Shown):
    media = "image/svg+xml"


class JSON(_Shown):
    media = "application/json"


class Image(_Shown):
    media = "image/png"

    def _repr_mimebundle_(self, **_: Any) -> dict[str, Any]:
        if self.url:
            return {"text/html": f'<img src="{self.url}"/>'}
        return {{b"\xff\xd8": "image/jpeg", b"GI": "image/gif"}.get(self.data[:2], self.media): self.data}


def stand_in_for_ipython() -> None:
    """Libraries that find IPython among the modules ask for its version and its shell."""
    package: Any = type(sys)("IPython")
    own = sys.modules[__name__]
    vars(package).update(__path__=[], version_info=(9, 0, 0), get_ipython=lambda: None, display=own, core=package)
    sys.modules.update({"IPython": package, "IPython.core": package})
    sys.modules.update({"IPython.display": own, "IPython.core.display": own})

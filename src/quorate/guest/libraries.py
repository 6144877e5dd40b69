"""Finds the libraries that a function imports, so that a chunk imports them once.

Other libraries than `_KNOWN` run in each call, as the user's own modules do: they may draw random numbers, change
settings or open files.
"""

from __future__ import annotations

import _ast
import os
import sys

_KNOWN = {*sys.stdlib_module_names, "numpy", "pandas", "scipy", "sklearn", "joblib", "matplotlib", "PIL", "pyarrow"}
"""These work in a copy, and draw from `random` or `numpy.random`, which each call seeds anew."""
_PREPARES_IMPORTS = ("environ", "putenv", "dotenv", "sys.path", "sys.modules", "meta_path", "monkey")
"""Code with these words may decide how a library is imported."""
_ACTS = ("this", "antigravity", "__main__", "__hello__")
_HAVE_VALUES = {"collections", "dataclasses", "datetime", "decimal", "enum", "fractions", "pathlib", "typing", "uuid"}


def imported_by(source: str, needs: tuple[str, ...] = ()) -> list[str]:
    """The names of modules, also from inside functions and the user's modules. Some may not exist. `needs` are the
    libraries of the arguments."""
    sources, names, libraries = [(source, sys.modules["__main__"].__package__ or "")], {}, []
    for text, package in sources:
        for name in _imports(text, package):
            top = name.partition(".")[0]
            if name in names or top in _ACTS:
                continue
            names[name] = True
            if (top in _KNOWN or top == __package__) and not _own_paths(top):
                libraries.append(name)
            for path in filter(os.path.isfile, _own_paths(name)):
                with open(path, errors="replace") as file:
                    sources.append((file.read(), name if path.endswith("/__init__.py") else name.rpartition(".")[0]))
    if any(word in text for text, _ in sources for word in _PREPARES_IMPORTS):
        libraries = [name for name in libraries if name.partition(".")[0] in _HAVE_VALUES]
    else:
        libraries += needs
    tops = {name.partition(".")[0] for name in libraries}
    if "numpy" in tops and any("random" in text for text, _ in sources):  # numpy imports it at its first use
        libraries.append("numpy.random")
    converters = [f"{name}_values" for name in ("numpy", "pandas") if name in tops or "pandas" in tops]
    if converters or tops & _HAVE_VALUES:
        libraries += [f"{__package__}.{name}" for name in ("composed", "own_values", *converters)]
    return libraries


def _own_paths(name: str) -> list[str]:
    folders = [folder for folder in sys.path if not folder.startswith(("/usr/", "/tmp/."))]
    paths = [f"{folder}/{name.replace('.', '/')}{end}" for folder in folders for end in ("", ".py", "/__init__.py")]
    return [path for path in paths if sys.modules[os.name].access(path, os.F_OK)]  # the starter records os.access


def _imports(source: str, package: str) -> list[str]:
    """Each module comes after the packages that hold it."""
    try:
        names = _imports_below(compile(source, "", "exec", _ast.PyCF_ONLY_AST), package) if "import" in source else []
    except (SyntaxError, ValueError):
        return []
    return [name.rsplit(".", cut)[0] for name in names for cut in range(name.count("."), -1, -1)]


def _imports_below(node: object, package: str) -> list[str]:
    if isinstance(node, _ast.Import):
        return [alias.name for alias in node.names]
    if isinstance(node, _ast.ImportFrom):
        base = package.rsplit(".", node.level - 1)[0] if node.level else ""
        return [".".join(filter(None, (base, node.module, alias.name))) for alias in node.names]
    # An import in a handler stands in for one that has failed.
    children = [child for field in ("body", "orelse", "finalbody", "cases") for child in getattr(node, field, ())]
    return [name for child in children for name in _imports_below(child, package)]

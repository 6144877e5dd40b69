"""Keeps habits of Flask-SQLAlchemy 2 in version 3.0, which takes its place: SQLAlchemy 1 has no pure wheel."""

from __future__ import annotations

import contextlib
import os
from importlib import import_module
from typing import Any


def adapt(module: Any) -> None:
    if not vars(module).get("__version__", "").startswith("3.0."):
        return
    extension = module.SQLAlchemy
    create_all, apply_defaults = extension.create_all, extension._apply_driver_defaults

    def create_all_without_context(self: Any, *arguments: Any, app: Any = None, **options: Any) -> None:
        if app is None and len(self._app_engines) == 1 and not import_module("flask").has_app_context():
            (app,) = self._app_engines
        with app.app_context() if app else contextlib.nullcontext():
            create_all(self, *arguments, **options)

    def find_database_beside_code(self: Any, options: dict[str, Any], app: Any) -> None:
        name = str(options["url"]).removeprefix("sqlite:///")
        old, new = (os.path.join(folder, name) for folder in (app.root_path, app.instance_path))
        if os.path.isfile(old) and not os.path.isfile(new):
            options["url"] = f"sqlite:///{old}"
        apply_defaults(self, options, app)

    def paginate_by_position(self: Any, *arguments: Any, **options: Any) -> Any:
        names = ("page", "per_page", "error_out", "max_per_page")[: len(arguments)]
        return paginate(self, **dict(zip(names, arguments, strict=True)), **options)

    paginate, module.query.Query.paginate = module.query.Query.paginate, paginate_by_position
    extension.create_all = create_all_without_context
    extension._apply_driver_defaults = find_database_beside_code

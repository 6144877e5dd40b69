"""Models of the catalogue for tests that run them in their own process. Test processes and runs share the files."""

from __future__ import annotations

import fcntl
import os
import pkgutil
import shutil
from contextlib import nullcontext, suppress
from pathlib import Path

import pytest
from tests.support.programs.native import native_visible

from quorate.execute.functions.catalogue import catalogue, conversion_name, converted_folder
from quorate.execute.functions.catalogue.hub import download
from quorate.execute.functions.model_install import ModelInstaller

CONVERTED = Path.home() / ".cache" / "quorate-tests" / "models"


def source_of(name: str) -> Path:
    """The folder with the publisher's files."""
    model = catalogue()[name]
    folder = CONVERTED / f"{name}-{model.revision}"
    for file in model.files:
        if not (link := folder / file.path).exists():
            link.parent.mkdir(parents=True, exist_ok=True)
            draft = folder / f"{os.getpid()}.draft"
            draft.symlink_to(download(model, file))
            draft.replace(link)
    return folder


def converted(name: str) -> Path:
    """The folder that the model's class takes. With the native lane it is the one that the tests' providers load, so
    that a model is converted once. It is made again when the model's code changes."""
    model = catalogue()[name]
    with suppress(pytest.skip.Exception), native_visible():
        if not converted_folder(model).exists():
            ModelInstaller(model, print).install(None, lambda total: nullcontext(lambda count: None))
        return converted_folder(model)
    folder = CONVERTED / name / conversion_name(model)
    CONVERTED.mkdir(parents=True, exist_ok=True)
    with (CONVERTED / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            shutil.rmtree(folder.parent, ignore_errors=True)
            draft = folder.with_name("draft")
            draft.mkdir(parents=True)
            pkgutil.resolve_name(model.target).convert(source_of(name), draft)
            draft.rename(folder)
    return folder

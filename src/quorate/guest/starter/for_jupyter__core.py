"""Keeps the files that Jupyter's tools and IPython write for themselves out of the record and the result."""

import os

_FOLDERS = {
    "JUPYTER_CONFIG_DIR": "/tmp/.jupyter/config",
    "JUPYTER_DATA_DIR": "/tmp/.jupyter/data",
    "JUPYTER_RUNTIME_DIR": "/tmp/.jupyter/runtime",
    "IPYTHONDIR": "/tmp/.ipython",
}


def adapt(_: object) -> None:
    for name, folder in _FOLDERS.items():
        if os.environ.setdefault(name, folder) == folder:
            os.makedirs(folder, exist_ok=True)

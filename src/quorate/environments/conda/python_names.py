"""Translates between the names that Python packages have on PyPI and on conda-forge. Most have the same on both."""

from __future__ import annotations

import re

_ON_CONDA_FORGE = {
    "blosc": "python-blosc",
    "brotli": "brotli-python",
    "dask": "dask-core",
    "docker": "docker-py",
    "duckdb": "python-duckdb",
    "et-xmlfile": "et_xmlfile",
    "fastjsonschema": "python-fastjsonschema",
    "flatbuffers": "python-flatbuffers",
    "geopandas": "geopandas-base",
    "graphviz": "python-graphviz",
    "igraph": "python-igraph",
    "ipython-genutils": "ipython_genutils",
    "jupyter-client": "jupyter_client",
    "jupyter-core": "jupyter_core",
    "kaleido": "python-kaleido",
    "matplotlib": "matplotlib-base",
    "msgpack": "msgpack-python",
    "nbconvert": "nbconvert-core",
    "opencv-python": "py-opencv",
    "prompt-toolkit": "prompt_toolkit",
    "psycopg2-binary": "psycopg2",
    "pure-eval": "pure_eval",
    "pyqt5": "pyqt",
    "ruamel-yaml": "ruamel.yaml",
    "seaborn": "seaborn-base",
    "stack-data": "stack_data",
    "tables": "pytables",
    "torch": "pytorch",
    "typing-extensions": "typing_extensions",
    "tzdata": "python-tzdata",
    "xgboost": "py-xgboost",
    "xxhash": "python-xxhash",
}
_ON_PYPI = {conda: pypi for pypi, conda in _ON_CONDA_FORGE.items()} | {
    "opencv": "opencv-python",
    "psycopg2": "psycopg2",
    "pyarrow-core": "pyarrow",
    "pytorch-cpu": "torch",
}
_SPLIT_LATER = ("geopandas", "matplotlib", "nbconvert", "seaborn")
"""Packages that conda-forge later split into a core and optional parts. Old versions have only the plain name."""


def pypi_name(conda_name: str) -> str:
    return _ON_PYPI.get(conda_name) or _normalise(conda_name)


def conda_name(pypi_name: str, *, is_pinned: bool = False) -> str:
    name = _normalise(pypi_name)
    return name if is_pinned and name in _SPLIT_LATER else _ON_CONDA_FORGE.get(name, name)


def _normalise(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()

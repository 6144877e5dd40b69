"""Writes Jupyter notebooks whose kernel is R."""

import json


def r_notebook(*cells, version="", kernel="ir", language="R") -> str:
    """A cell is its code, or a tuple of its code and its tags."""
    parts = ((cell,) if isinstance(cell, str) else cell for cell in cells)
    unrun = {"cell_type": "code", "outputs": [], "execution_count": None}
    metadata = {
        "kernelspec": {"name": kernel, "display_name": kernel, "language": language},
        "language_info": {"name": language, "version": version},
    }
    code_cells = [{**unrun, "source": code, "metadata": {"tags": tags}} for code, *tags in parts]
    return json.dumps({"nbformat": 4, "nbformat_minor": 2, "metadata": metadata, "cells": code_cells})

"""A Python with Opacus. PyTorch comes from conda-forge, because its wheel needs gigabytes of CUDA libraries."""

import asyncio
import fcntl
import subprocess
import sys
from pathlib import Path

import rattler
from tests.support.repository import ROOT
from uv import find_uv_bin

VERSION = f"{sys.version_info.major}.{sys.version_info.minor}"
CONDA_PACKAGES = [f"python {VERSION}.*", "python-gil", "pytorch 2.* cpu_generic*", "opt_einsum", "scipy"]
OPACUS = "opacus==1.6.0"
SITE_PACKAGES = Path(rattler.__file__).parents[1]
PYTHONPATH = f"{ROOT / 'src'}:{SITE_PACKAGES}"
"""With this, that Python finds Quorate and the packages of the tests."""


def install_python() -> Path:
    """Install the environment below that of the tests, unless it is there, and return its interpreter."""
    prefix = SITE_PACKAGES.parents[2] / OPACUS.replace("==", "-")
    python = prefix / "bin" / "python"
    with Path(f"{prefix}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix / "complete").exists():
            system = rattler.VirtualPackage.detect()
            records = asyncio.run(rattler.solve(["conda-forge"], CONDA_PACKAGES, virtual_packages=system))
            asyncio.run(rattler.install(records, prefix, show_progress=False))
            subprocess.run([find_uv_bin(), "pip", "install", "--python", python, "--no-deps", OPACUS], check=True)
            (prefix / "complete").touch()
    return python

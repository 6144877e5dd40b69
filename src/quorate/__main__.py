"""Runs the command line as `python -m quorate`."""

from __future__ import annotations

import sys

from quorate.cli.start import start

if __name__ == "__main__":
    sys.exit(start())

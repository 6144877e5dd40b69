"""`python -m quorate` is the command line."""

from __future__ import annotations

import sys

from quorate.cli.start import start

if __name__ == "__main__":
    sys.exit(start())

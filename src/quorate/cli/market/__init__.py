"""The commands of the market, and what `--buy` adds to `quorate run`."""

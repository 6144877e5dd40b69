"""Starts `quorate.api.node_process`. A running supervisor of release 0.2.0 knows it by this name."""

from quorate.api.node_process import main

if __name__ == "__main__":
    main()

"""Runs CometBFT as a child process of the node (docs/adr/dependencies.md). Start reading at `engine.py`."""

"""CometBFT as a child process of its node (docs/adr/dependencies.md). Begin with `engine.py`."""

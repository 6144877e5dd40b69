"""CometBFT as a child process of its node (docs/adr/0075). Begin with `engine.py`."""

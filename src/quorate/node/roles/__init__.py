"""The roles of a node: one file or folder each, and a row in `node/wiring.py`."""

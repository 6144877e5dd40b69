"""The roles of a node. Each is a module or package here, with an entry in `node/wiring.py`."""

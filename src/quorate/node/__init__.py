"""A node: a process that receives messages, steps its state machines, saves their states and carries out their effects.

Begin with the main loop in `node.py`, and `roles/`. `wiring.py` builds a node, with the plugins of `products.py`. The
files `*_handler.py` serve the API. `deployment/` starts and stops a host's processes; `admission/` joins a network.
"""

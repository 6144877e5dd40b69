"""A node: a process that takes messages, steps its machines, saves their states and carries out their effects.

Begin at `node.py`, the loop, and `roles/`. `wiring.py` builds a node, with the plugins of `products.py`. The files
`*_handler.py` serve the API. `deployment/` starts and stops the processes of a machine, and `admission/` lets it join.
"""

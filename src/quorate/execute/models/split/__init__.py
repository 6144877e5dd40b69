"""Splits a model into head, middle and tail, so that a provider runs only the middle. This runs in a client's jail.

`worker` handles the `worker_messages`. `cut_points` finds where a model can be cut, `cutting` builds the three parts,
and `cut_model` runs the head. `inversion` uses `samples` to test how much of the input a cut reveals.
"""

"""The splitting of a model, in a client's jailed worker. A provider never runs any of it.

`worker` answers the `messages`. `cut_points` finds where a model can be cut, `cutting` makes its
three parts, and `cut_model` runs the head. `inversion` attacks a cut with `samples`.
"""

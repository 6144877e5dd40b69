"""What a client's jailed worker does for a split. A provider never runs any of it.

`orders` are the messages, and `serving` answers them. `crossings` finds where a model can be cut, `cutting` makes its
three parts, and `cut_model` runs the head. `inversion` attacks a cut with `samples`.
"""

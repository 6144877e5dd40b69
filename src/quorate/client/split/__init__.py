"""Split: this machine runs both ends of a model, and a provider the middle (docs/split.md).

`splitting` is the outline. `crossings` finds where a model can be cut, and `cutting` makes its three parts. `inversion`
attacks a cut with `samples`. `noise` protects a bottleneck. `kept` has budgets and tails, and `reading` runs the tail.
`on_shares` gives the first layers to three operators.
"""

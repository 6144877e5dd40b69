"""Split: this machine runs both ends of a model, and a provider the middle (docs/split.md).

`splitting` is the outline; `execute/models/split/` cuts and tests the model in a jailed worker. `noise` protects a
bottleneck. `kept` has budgets and tails, and `results` runs the tail. `on_shares` gives the first layers to operators.
"""

"""Split: this machine runs both ends of a model, and a provider the middle (docs/split.md).

`splitting` is the outline; `execute/models/split/` cuts and tests the model in a jailed worker. `noise` protects a
bottleneck. `on_shares` gives the first layers to operators. `client/models/` keeps budgets and runs the tail.
"""

"""Split models: this machine runs the first and last layers, and a provider the middle (docs/guides/privacy/split.md).

Start at `split_model`. `execute/models/split/` cuts and tests the model in a jailed worker. Privacy budgets and the
code that runs the last layers are in the lower package `client/models/`, because every client needs them.
"""

"""Split: this machine runs both ends of a model, and a provider the middle (docs/guides/privacy/split.md).

Begin at `split_model`; `execute/models/split/` cuts and tests the model in a jailed worker. Every client must be able
to pay for a split and to finish it, so budgets and tails are below this folder, in `client/models/`.
"""

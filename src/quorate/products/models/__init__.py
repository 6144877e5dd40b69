"""Models: transcribe, speak, translate, embed, chat and classify photos at providers, with a vote.

This package is the buyer's side. `execute/functions/catalogue/` lists the models, and `quorate_models` runs them.
"""

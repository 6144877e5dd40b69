"""Buying through a request for offers (an *ask*), such as an auction, instead of at listed prices. Start at
`buyer.py`."""

"""How a provider sells: its prices, bids, payment channels and other modes of sale. Start with `sale_modes.py`."""

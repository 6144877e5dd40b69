"""How a provider sells: its price, its answers to asks, its channels, and the ways to buy that need more than a price.

Nothing here knows the role. Begin at `ways`.
"""

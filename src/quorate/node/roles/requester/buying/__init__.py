"""How a requester's node buys: it finds offers, asks for others, chooses among them, and pays through channels.

Nothing here knows the role. Begin at `offers`.
"""

"""The authority admits members, renews their certificates, and removes them."""

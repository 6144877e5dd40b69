"""Messages about providers that a node cannot reach. The node cannot tell whether they are down or behind NAT. *Hubs*
are public nodes that relay between the others; only some networks have them."""

UNREACHABLE = "unreachable"
"""The name of the matching rule that excludes unreachable providers."""
NO_PROVIDERS = "no provider has a standing offer; fix: quorate network invite at a governor; a check needs three"
NAT_ADVICE = (
    "two machines behind two NATs cannot connect without hubs, so put them and the ledger into WireGuard or Tailscale"
)


def out_of_reach(count: int) -> str:
    """Return a clause about `count` unreachable providers, to append to a sentence about those that can run a job."""
    return f", and {count} more cannot be reached (if they are running: {NAT_ADVICE})" if count else ""

"""The sentences about members that a node cannot reach. It cannot see whether they are down or behind NAT."""

UNREACHABLE = "unreachable"
"""The rule of matching that leaves them out."""
NO_PROVIDERS = "no provider has a standing offer; fix: quorate network invite at a governor; a vote needs three"
NAT_ADVICE = (
    "two machines behind two NATs cannot connect without hubs, so put them and the ledger into WireGuard or Tailscale"
)


def out_of_reach(count: int) -> str:
    """Continues a sentence about the providers that can run a job."""
    return f", and {count} more cannot be reached (if they are running: {NAT_ADVICE})" if count else ""

"""How long a node keeps data, and how it deletes it. Start with `expiry_index.py` (docs/adr/networks.md)."""

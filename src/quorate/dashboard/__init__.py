"""The dashboard: pages that the user's own process makes from the client's verbs. Keys and plaintext pass no node."""

"""The dashboard: web pages that the user's own process makes with a client. Keys and plaintext pass no node."""

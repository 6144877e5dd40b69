"""The dashboard: pages that the user's own process makes from the client's endpoints. Keys and plaintext pass no
node."""

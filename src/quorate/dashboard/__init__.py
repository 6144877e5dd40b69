"""The dashboard: web pages served by the user's own process through a client, so no node sees keys or plaintext."""

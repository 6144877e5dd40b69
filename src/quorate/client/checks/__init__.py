"""What the client verifies before it trusts a draw, an enclave or an installation."""

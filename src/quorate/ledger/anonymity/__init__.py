"""The rules of anonymous payments: tickets and notes."""

"""Tickets as their owner has them: `wallet` has the files, and `client` buys, redeems and gives back."""

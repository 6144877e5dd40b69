"""Tickets as their owner has them: `wallet` has the files, and `trading` buys, redeems and gives back."""

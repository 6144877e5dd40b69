"""Client code for tickets: `wallet` stores them, and `client` buys, redeems and refunds them."""

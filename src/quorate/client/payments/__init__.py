"""Signs the user's orders that move money: transfers, payment channels and reservations."""

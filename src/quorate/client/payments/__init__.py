"""What a user signs to move money: transfers, payment channels and reservations."""

"""What may run where: named rules that allow or deny, and the one function that decides by them."""

"""Policies: named rules that allow or deny jobs, offers and readers, and the function that evaluates them."""

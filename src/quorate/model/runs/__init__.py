"""What a program is given, and what it reports and returns."""

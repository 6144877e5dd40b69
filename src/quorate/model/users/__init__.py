"""The messages with which people sign in, share jobs and recover their keys."""

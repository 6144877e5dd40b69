"""The rules of hosted services: their owners, their hosts and their bills."""

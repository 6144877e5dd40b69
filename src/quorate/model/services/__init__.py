"""The values of hosted services, and the messages of their replicas."""

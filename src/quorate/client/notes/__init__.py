"""Notes as their owner has them: `files` has the secrets, `trees` reads the pool, and `spending` adds and spends."""

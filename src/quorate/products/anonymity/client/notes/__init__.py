"""Notes as their owner has them: `files` has the secrets, `trees` reads the pool, `client` adds and spends,
and `views` shows them."""

"""Notes as their owner has them: `files` has the secrets, `trees` reads the pool, `spending` adds and spends,
and `views` shows them."""

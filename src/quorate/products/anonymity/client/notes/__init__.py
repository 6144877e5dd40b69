"""Notes as their owner has them: `files` has the secrets, `trees` reads the pool, `client` adds and spends
them and finds those made from earnings, and `views` shows them."""

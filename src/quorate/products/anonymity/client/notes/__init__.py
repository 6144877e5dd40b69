"""Client code for notes: `files` stores their secrets, `trees` reads the pool, `client` adds and spends notes and finds
those made from earnings, and `views` describes them."""

"""What a client does with the result of a model: `results` opens and checks it, and `showing` words it."""

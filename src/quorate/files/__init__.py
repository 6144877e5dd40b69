"""Files on the local disk: `private` writes them safely and for their owner alone, `keys` holds secrets, and
`saved_text` reads what people have saved."""

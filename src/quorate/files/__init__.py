"""Files on the local disk: `private` writes them safely and for their owner alone, and `keys` holds secrets."""

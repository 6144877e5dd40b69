"""Files on the local disk: `replacement` replaces them atomically, `private` writes them for their owner alone, `keys`
holds secrets, `free_space` measures the disk, and `saved_text` reads what people have saved."""

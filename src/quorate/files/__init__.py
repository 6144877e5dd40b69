"""Files on the local disk: `replacement` replaces them atomically, `private` writes them for their owner alone, `keys`
holds secrets, `free_space` measures the disk, `saved_text` reads what people have saved, and `csv_rows` splits CSV.
"""

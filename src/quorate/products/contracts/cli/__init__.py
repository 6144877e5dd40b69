"""`quorate contract`. `commands` lists its commands."""

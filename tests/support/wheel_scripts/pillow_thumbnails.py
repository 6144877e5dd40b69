# /// script
# dependencies = ["pillow"]
# ///
"""Saves a thumbnail in three formats."""

from PIL import Image, ImageFilter, ImageOps, ImageStat

image = ImageOps.colorize(Image.effect_mandelbrot((200, 150), (-2, -1, 1, 1), 40), "navy", "gold")
image = image.filter(ImageFilter.GaussianBlur(1.5))
image.thumbnail((96, 96), Image.Resampling.LANCZOS)
for name in ("small.jpg", "small.webp", "small.png"):
    image.save(name)
    print(name, ImageStat.Stat(Image.open(name)).mean)

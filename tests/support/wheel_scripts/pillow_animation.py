# /// script
# dependencies = ["pillow"]
# ///
"""Draws text into a GIF and a PDF."""

from PIL import Image, ImageDraw

card = Image.new("RGB", (120, 120))
ImageDraw.Draw(card).text((10, 45), "Quorate", fill="orange", font_size=24)
frames = [card.rotate(angle, Image.Resampling.BICUBIC) for angle in range(0, 90, 30)]
card.save("turn.gif", save_all=True, append_images=frames)
card.save("card.pdf")
print([frame.getbbox() for frame in frames])

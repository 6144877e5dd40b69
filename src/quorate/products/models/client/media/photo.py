"""Turns a photo into the square of pixels that a classifier was trained on."""

from __future__ import annotations

import warnings
from typing import IO

from PIL import Image, ImageOps

from quorate.errors import TooLarge, UnreadableFile
from quorate.files.saved_text import Saved, name_of
from quorate.products.models.client.media.sources import seekable

MEGAPIXELS_MAX = 70
ASPECT_MAX = 100
FORMATS = ("JPEG", "PNG", "WEBP", "AVIF", "GIF", "BMP", "TIFF", "PPM")


def square_ppm(source: Saved, size: int, crop_fraction: float, interpolation: str) -> bytes:
    """Scale the short side to `size / crop_fraction`, and return the central square as PPM. May raise a UserError."""
    with seekable(source) as file:
        photo = _decode_photo(file, name_of(source))
    width, height = (int(size / crop_fraction) * side // min(photo.size) for side in photo.size)
    scaled = photo.resize((width, height), Image.Resampling[interpolation.upper()])
    left, top = round((width - size) / 2), round((height - size) / 2)
    return b"P6\n%d %d\n255\n" % (size, size) + bytes(scaled.crop((left, top, left + size, top + size)).tobytes())


def _decode_photo(file: IO[bytes], name: str) -> Image.Image:
    too_large = TooLarge(f"{name} has more than {MEGAPIXELS_MAX} megapixels", field="input", fix="scale it down")
    try:
        with warnings.catch_warnings(action="ignore"):
            photo = Image.open(file, formats=FORMATS)
            if photo.width * photo.height > MEGAPIXELS_MAX * 10**6:
                raise too_large
            if max(photo.size) > ASPECT_MAX * min(photo.size):
                raise TooLarge(
                    f"{name} is too long and narrow, at {photo.width} by {photo.height} pixels",
                    field="input",
                    fix="crop it",
                )
            ImageOps.exif_transpose(photo, in_place=True)
            return _in_rgb(photo, name)
    except Image.DecompressionBombError:
        raise too_large from None
    except Image.UnidentifiedImageError:
        message = f"{name} is not an image in a supported format"
        raise UnreadableFile(message, field="input", limit=", ".join(FORMATS), fix="save it as JPEG") from None
    except (OSError, ValueError, SyntaxError, EOFError, RuntimeError):
        raise UnreadableFile(f"{name} is truncated or damaged", field="input", fix="copy the file again") from None


def _in_rgb(photo: Image.Image, name: str) -> Image.Image:
    """Convert to RGB on white. Pillow alone would clip 16-bit values, and expose colours under transparent pixels."""
    if photo.mode.startswith("I;16") or (photo.mode, photo.format) == ("I", "PPM"):
        return photo.convert("I").point(lambda value: value / 257 + 0.5).convert("RGB")
    if photo.mode in ("I", "F"):
        message = f"{name} has 32 bits per pixel, so its brightness scale is unknown"
        raise UnreadableFile(message, field="input", fix="save it with 8 or 16 bits per channel")
    if photo.has_transparency_data:
        photo = Image.alpha_composite(Image.new("RGBA", photo.size, "white"), photo.convert("RGBA"))
    return photo.convert("RGB")

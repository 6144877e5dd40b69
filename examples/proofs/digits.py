"""How many images of handwritten digits a hidden linear classifier gets right. train_digits.py writes its inputs.

The model has a row of ten biases, and a row of ten weights for each of 64 pixels. Each number has 8 bytes.
An image has a byte for each pixel, and then one with its digit.
"""

from mhr import address, export, i64, limits, u8

limits(cycles=4_000_000, arguments=16384)
PIXELS = 64
ROW = 80


@export
def right(model: bytes, images: bytes) -> int:
    # The owner chooses the model's length. A shorter model would read its weights from the images.
    assert len(model) == (PIXELS + 1) * ROW
    assert len(images) % (PIXELS + 1) == 0
    count = 0
    for image in range(address(images), address(images) + len(images), PIXELS + 1):
        # Ten variables take fewer rows of the proof than a loop over an array does.
        w = address(model)
        s0, s1, s2, s3, s4 = i64(w), i64(w + 8), i64(w + 16), i64(w + 24), i64(w + 32)
        s5, s6, s7, s8, s9 = i64(w + 40), i64(w + 48), i64(w + 56), i64(w + 64), i64(w + 72)
        for pixel in range(image, image + PIXELS):
            w += ROW
            ink = u8(pixel)
            if ink:
                s0 += i64(w) * ink
                s1 += i64(w + 8) * ink
                s2 += i64(w + 16) * ink
                s3 += i64(w + 24) * ink
                s4 += i64(w + 32) * ink
                s5 += i64(w + 40) * ink
                s6 += i64(w + 48) * ink
                s7 += i64(w + 56) * ink
                s8 += i64(w + 64) * ink
                s9 += i64(w + 72) * ink
        # The digit goes below the score. Of equal scores the lowest digit wins, so one image has one answer.
        best = max(s0 * 16 + 15, s1 * 16 + 14, s2 * 16 + 13, s3 * 16 + 12, s4 * 16 + 11)
        best = max(best, s5 * 16 + 10, s6 * 16 + 9, s7 * 16 + 8, s8 * 16 + 7, s9 * 16 + 6)
        if 15 - (best & 15) == u8(image + PIXELS):
            count += 1
    return count

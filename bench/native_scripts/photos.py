"""A filter and JPEG in OpenCV."""

import cv2
import numpy as np

photo = np.random.default_rng(0).integers(0, 256, (2_000, 2_000, 3), dtype=np.uint8)
for _ in range(25):
    photo = cv2.imdecode(cv2.imencode(".jpg", cv2.medianBlur(photo, 5))[1], cv2.IMREAD_COLOR)
print(round(photo.mean()))

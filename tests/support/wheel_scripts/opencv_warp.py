# /// script
# dependencies = ["opencv-python-headless"]
# ///
"""Turns an image, and saves it as JPEG."""

import cv2
import numpy as np

image = cv2.resize(np.random.default_rng(7).integers(0, 256, (16, 16, 3), np.uint8), (128, 128))
turned = cv2.warpAffine(image, cv2.getRotationMatrix2D((64, 64), 30, 0.9), (128, 128))
cv2.imwrite("turned.jpg", turned)
print(cv2.mean(cv2.cvtColor(cv2.imread("turned.jpg"), cv2.COLOR_BGR2HSV)))

# /// script
# dependencies = ["opencv-python-headless"]
# ///
"""Finds key points and a template."""

import cv2
import numpy as np

image = cv2.resize(np.random.default_rng(8).integers(0, 256, (24, 24), np.uint8), (160, 160))
points, descriptors = cv2.ORB_create(30).detectAndCompute(image, None)
scores = cv2.matchTemplate(image, image[40:70, 60:90], cv2.TM_CCOEFF_NORMED)
print(len(points), cv2.minMaxLoc(scores)[3])
np.savez("features.npz", descriptors=descriptors, scores=scores)

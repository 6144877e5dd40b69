# /// script
# dependencies = ["opencv-python-headless"]
# ///
"""Finds the outlines of shapes."""

import cv2
import numpy as np

image = np.zeros((120, 160), np.uint8)
cv2.circle(image, (50, 60), 30, 255, -1)
cv2.rectangle(image, (100, 20), (140, 90), 180, -1)
edges = cv2.Canny(cv2.GaussianBlur(image, (5, 5), 1.2), 50, 150)
contours, _ = cv2.findContours(edges, cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_SIMPLE)
print([cv2.contourArea(contour) for contour in contours])
cv2.imwrite("edges.png", edges)

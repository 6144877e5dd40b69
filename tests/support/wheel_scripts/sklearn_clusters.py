# /// script
# dependencies = ["scikit-learn"]
# ///
"""Clusters flowers."""

from sklearn.cluster import KMeans
from sklearn.datasets import load_iris
from sklearn.decomposition import PCA
from sklearn.metrics import silhouette_score

points = PCA(2).fit_transform(load_iris().data)
model = KMeans(3, random_state=0).fit(points)
print(model.inertia_, silhouette_score(points, model.labels_))

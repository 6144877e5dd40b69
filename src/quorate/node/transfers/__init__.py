"""Downloads and stores blobs, data sets and large results."""

"""One file for each subject. To add a page, write its function and template, and name it in `dashboard/app.py`."""

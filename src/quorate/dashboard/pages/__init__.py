"""One module for each subject. To add a page, write its handler and template, and list it in `dashboard/app.py`."""

"""R scripts, R Markdown and notebooks for IRkernel."""

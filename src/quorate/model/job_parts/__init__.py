"""The optional parts of a job: labels, media types, resources, data sets, a split model or a plan."""

"""Python 2.7, which a job runs as an external program from conda-forge, like Julia or Octave."""

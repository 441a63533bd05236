"""The statistics of the judge, without I/O."""

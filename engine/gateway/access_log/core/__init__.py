"""Parse, sample and filter the records of the access log, without I/O."""

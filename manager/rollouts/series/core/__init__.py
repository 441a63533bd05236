"""Turn the reports of nodes into time series, without I/O."""

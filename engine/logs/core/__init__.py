"""Container logs: formats, driver options and selection of lines."""

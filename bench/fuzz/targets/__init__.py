"""One module for each group of parsers. A module lists its targets in `TARGETS`."""

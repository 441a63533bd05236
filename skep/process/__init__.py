"""Back-off, clocks, logging and other utilities that all Skep processes share."""

"""Order, count and select the objects for summaries. No I/O."""

"""Status, summaries, statistics, events and metrics of all features."""

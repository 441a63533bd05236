"""A cluster's status, statistics, events, logs and diagnostics."""

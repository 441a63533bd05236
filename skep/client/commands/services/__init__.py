"""Commands for services and their tasks: revisions, scaling, logs, exec and one-off runs."""

"""The decisions about one-off tasks and requested runs of jobs."""

"""The logic of one-off tasks and on-demand job runs, free of I/O."""

"""`skep init`: propose the lines that a compose file lacks for a cluster."""

"""The executor: runs the commands of RUN steps in containers."""

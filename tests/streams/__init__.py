"""A soak test of stdio and exit codes, with input and output of any size and random kill -9.

It checks these guarantees:

- If `docker run -i` or `docker exec -i` exits with the command's own exit code, it has received
  every byte of the output. Any other exit is a visible error (a code that no command here uses),
  and happens only after a fault.
- Once a container's start is acknowledged, its output and exit code survive a daemon crash: after
  the restart the log is complete, and `wait` returns the exit code.
- If a container's monitor is killed, the container exits with 137. Its log is a prefix of its
  output, and includes everything that clients received.
- After all containers are removed, no mount, namespace, link, bundle or process remains.
"""

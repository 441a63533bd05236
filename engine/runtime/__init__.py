"""Run containers' processes: their OCI spec, runc and conmon, and the host's kernel."""

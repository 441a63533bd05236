"""Sources of a build: local contexts, base images, Git and HTTP."""

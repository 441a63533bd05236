"""The planner: converts a Dockerfile to a graph of build steps, like BuildKit's dockerfile2llb."""

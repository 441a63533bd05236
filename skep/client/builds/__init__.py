"""Build the images of a stack in the cluster, from the files on this machine."""

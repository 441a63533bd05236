"""`skep status`: what is wrong in the cluster, and what is changing."""

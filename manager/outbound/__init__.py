"""HTTP requests to servers outside the cluster, and their credentials."""

"""Rules for users and credentials, as changes of the cluster's state."""

"""The JWTs of tasks: requests to the managers, and the file of `skep.identity.audience`."""

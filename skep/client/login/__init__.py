"""The client's side of a login: its key, and the Docker context that holds its certificate."""

"""Compare the reader of compose files with the real `docker stack deploy` and `docker compose`."""

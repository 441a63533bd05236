"""`docker service logs`: read the logs of services and tasks on any node."""

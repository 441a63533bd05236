"""The managers' part of the HTTP gateway: routes, certificates, and analysis of rollouts."""

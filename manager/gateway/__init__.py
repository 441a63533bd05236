"""The managers' part of the HTTP gateway: routes, certificates, and the judge of rollouts."""

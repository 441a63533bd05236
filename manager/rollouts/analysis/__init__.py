"""Canary analysis: decide whether a new version is good. Each source has a loop on the leader.

request_loop.py     compares the sides' requests, as the gateways count them (core/requests.py)
connection_loop.py  compares their failed connections, as the nodes count them
check_loop.py       runs the smoke test, the Prometheus checks and the webhook
"""

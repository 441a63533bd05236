"""Canary analysis: decide whether a new version is healthy. Each data source has a leader loop.

request_loop.py     compares the gateways' request metrics for canary and stable (core/requests.py)
connection_loop.py  checks the connection failure rates that the nodes report
check_loop.py       runs the smoke test, the Prometheus checks and the webhook
"""

"""Canary analysis: decide whether a new version is good. The leader runs one loop per source.

request_loop.py     compares canary and stable requests, counted by gateways (core/requests.py)
connection_loop.py  compares failed connections, counted by nodes
check_loop.py       runs the smoke test, the Prometheus checks and the webhook
"""

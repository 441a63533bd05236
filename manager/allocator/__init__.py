"""The allocator: assigns subnets, addresses and published ports.

loop.py           the allocation loop for networks, services, tasks and nodes (pools are in core/)
gateways.py       allocates addresses for each node's HTTP gateway
host_networks.py  records the subnets of the nodes' hosts, which new networks must not overlap
network_keys.py   rotates the keys of encrypted networks
"""

"""The allocator: assigns subnets, addresses and published ports.

loop.py           allocates for networks, services, tasks and nodes, with the pools of core/
gateways.py       adds an address for each node's HTTP gateway
host_networks.py  records the nodes' own networks, which new subnets avoid
network_keys.py   rotates the keys of encrypted networks
"""

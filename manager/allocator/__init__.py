"""The allocator: assigns subnets, addresses and published ports."""

"""Network driver plugins and IPAM plugins: the remote protocols of Docker's libnetwork.

core/         protocol messages and response validation
undo_log.py   calls plugins, and stores the call that reverses each change
ipam.py       pools and addresses
calls.py      sends one call
driver.py     the network driver, which `engine/networks` loads when a plugin is first used
"""

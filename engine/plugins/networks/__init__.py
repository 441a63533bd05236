"""Network driver plugins and IPAM plugins: the remote protocols of Docker's libnetwork.

core/         the messages, and the checks of the responses
undo_log.py   calls plugins, and stores the call that reverses each change
ipam.py       pools and addresses
endpoints.py  endpoints and their interfaces
driver.py     the driver that `engine/networks` loads with the first plugin
"""

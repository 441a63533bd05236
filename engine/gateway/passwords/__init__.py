"""The daemon's side of basic authentication: it checks passwords for HAProxy (decision 0090).

checker.py  the socket, and the limit on processor time
hashes.py   compares a password with a hash of `htpasswd`
"""

"""Stand-ins for the databases' official images, with the real servers.

official.py    the images: their paths, variables, volumes and users
entrypoints/   their first start, init scripts and refusals
servers.py     runs a recipe's scripts in their containers, without a cluster
derived/       images that users build on them
"""

"""Run the tasks of plugin services, each of which keeps a managed plugin on its node."""

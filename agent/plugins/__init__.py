"""Run the tasks of plugin services. Each task installs and manages one plugin on its node."""

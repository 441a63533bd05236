"""A stateful property test of the manager, with simulated agents and virtual time."""

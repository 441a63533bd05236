"""Pure functions that convert compose file text to a stack spec.

The pipeline is: yaml_nodes -> schema (values, readers, interpolation) -> merge -> stack_spec
"""

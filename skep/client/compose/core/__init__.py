"""The pure steps from the text of compose files to a stack's spec.

text -> yaml_nodes -> schema (values, readers, interpolation) -> merge -> stack_spec
"""

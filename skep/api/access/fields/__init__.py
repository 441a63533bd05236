"""Check the specs that restricted users submit, field by field.

These modules decide which entitlements the fields of a spec require, and which other objects a
spec may refer to from its scope.
"""

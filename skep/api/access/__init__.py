"""Access control: the operation table, principals, and request authorization and auditing."""

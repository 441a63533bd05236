"""Short rows for tables, which a manager searches, sorts and pages, and the cluster's totals."""

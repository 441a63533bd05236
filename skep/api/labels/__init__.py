"""The `skep.*` labels: one table that defines them, and the code that checks and reads them.

table/        the label definitions (the table's rows), in one file per feature
registry.py   all definitions, indexed by label name
row.py        `Label`, the class of a definition; value_types.py defines the value types
check.py      validation: mistyped labels, invalid values, and labels that have no effect
tasks.py      the labels that cause a service's tasks to be replaced when they change

Each of the other modules parses the labels of one feature that several layers or processes use.
The `skep` command imports the table, so the table must stay fast to import.
After changing the table, run `make reference`.
"""

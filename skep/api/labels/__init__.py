"""The `skep.*` labels: one table that defines them, and the code that checks and reads them.

table/        one row for each label, in one file for each feature
registry.py   all rows, by name
row.py        the type of a row; value_types.py has the types of its values
check.py      validation: mistyped labels, invalid values, and labels without effect
tasks.py      the labels whose change replaces a service's tasks

The other modules combine the labels of a feature that several layers or processes read.
The `skep` command imports the table, so the table must stay fast to import.
After changing the table, run packaging/label_reference.py and packaging/man_page.py.
"""

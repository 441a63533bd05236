"""The recipes that the label `skep.database` selects.

    KIND.toml     one database's scripts and defaults; recipe.py describes the keys
    declared.py   fits a recipe to a service: its paths, its port and its method of backup
    inventory.py  records a dump's inventory, and compares the loaded server with it

No recipe is stored in a spec, so a new release improves the services that already run. Its `load`
must therefore read the dumps of all earlier releases.
"""

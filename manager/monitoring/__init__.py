"""Status, summaries, statistics, events and metrics of all features.

Features report through the types of `reporting/`, and never import this folder.
"""

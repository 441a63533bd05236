"""Apply the managers' overlay updates on this node, and report on its traffic."""

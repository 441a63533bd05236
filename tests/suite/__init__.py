"""The pytest plugins that select, order and isolate the tests, and check the whole run."""

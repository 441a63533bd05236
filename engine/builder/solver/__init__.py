"""The solver: takes the steps of a plan from the cache, or runs them."""

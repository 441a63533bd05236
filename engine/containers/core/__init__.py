"""Container states, validation rules and status texts."""

"""Pure logic for generated secrets: label parsing, value generation and renewal scheduling."""

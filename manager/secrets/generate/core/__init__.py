"""Pure decisions about generated secrets: their labels, values and renewals."""

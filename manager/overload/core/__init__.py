"""Pure decisions about overload: lag, lanes, retry hints, deadlines and evictions."""

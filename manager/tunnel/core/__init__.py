"""Pure decisions of tunnels: the task behind a reference, and the orders for nodes."""

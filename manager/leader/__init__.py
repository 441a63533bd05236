"""Start the control loops when this manager is elected, and stop them when it steps down."""

"""Pure logic for stacks: history, phases, placement, progress and the deploy state machine."""

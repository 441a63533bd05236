"""Pure decisions about stacks: history, differences, placement, progress, the state machine."""

"""The parts that all stages of a deploy share: a stack's members, its history, and remarks."""

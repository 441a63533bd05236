"""What a plan is made of: stages and what they stand on, and what each instruction means."""

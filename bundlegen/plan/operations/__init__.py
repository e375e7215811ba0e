"""The operations. Each has one module, which holds the decisions that are specific to it."""

"""Programs: EVM bytecode with an account of its own (docs/reference/protocol/programs.md)."""

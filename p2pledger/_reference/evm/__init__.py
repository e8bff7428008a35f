"""An interpreter of EVM bytecode, frozen at Cancun (docs/reference/protocol/programs.md)."""

"""The securities market. docs/internals/architecture.md lists its parts, and ``application.py`` is its entry point."""

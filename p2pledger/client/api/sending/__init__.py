"""Signs transactions, stores them, and submits them until their outcome is known."""

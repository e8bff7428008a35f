"""ISO 20022 securities messages. ``inbox.py`` is their exceptions queue."""

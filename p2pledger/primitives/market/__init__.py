"""The operations of the securities market, one module for each subject. ``operations.py`` lists them all."""

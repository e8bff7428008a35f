"""Views and reports that span all features."""

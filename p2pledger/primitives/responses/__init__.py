"""A node's responses to queries and views."""

"""Buckets, movements as values, the flags that trigger guards, and the queue of scheduled tasks."""

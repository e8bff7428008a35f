"""The base of all views: the reading context and the reader's entitlements."""

"""The views of the market as methods of ``Client``, one module for each subject."""

"""An application of several modules, with records of each kind."""

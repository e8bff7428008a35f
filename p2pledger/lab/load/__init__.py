"""Load generation: trades, their arrival times, and the open-loop generator that tracks each to its outcome."""

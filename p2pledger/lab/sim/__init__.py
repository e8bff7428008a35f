"""A seeded simulation that drives the server's peers, with clocks, links, disks, Byzantine nodes and checkers."""

"""Cap tables: share classes, option pools and grants, certificates, and imported history."""

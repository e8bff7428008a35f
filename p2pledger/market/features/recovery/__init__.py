"""Key recovery, and porting away from an expelled custodian."""

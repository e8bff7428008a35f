"""State rows and checks that several features share, and the guards on movements. Nothing here moves units."""

"""What a party runs: the library, the light client, tools for programs, and confidential wallets."""

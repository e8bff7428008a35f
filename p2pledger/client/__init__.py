"""Client-side code: the library, the light client, tools for programs, and confidential wallets."""

"""Keys whose secret is not stored in plain text: encrypted keys and external signers (docs/integrating/keys.md).

Both are a ``Keypair``, and know their public key at once. They ask for a passphrase or start their program only when
the key is used.
"""

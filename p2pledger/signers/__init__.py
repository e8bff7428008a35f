"""Keys whose secret does not lie open in a file: encrypted keys and external signers (docs/integrating/keys.md).

Both are a ``Keypair``, so whatever signs takes them. Their public key is known at once. A passphrase is asked for, or a
program started, only when the key is used.
"""

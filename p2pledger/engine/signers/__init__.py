"""Keys whose secret is not stored in plain text: encrypted keys, external signers and hardware modules.

Each is a ``Keypair``, and knows its public key at once. It asks for a passphrase or starts its signer process only when
the key is used (docs/integrating/keys.md).
"""

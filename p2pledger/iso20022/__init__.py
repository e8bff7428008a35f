"""ISO 20022 securities messages: instructions in, advices and statements out (docs/integrating/iso-20022.md).

``schemas.py`` checks and writes XML, ``incoming.py`` reads a sese.023, ``entering.py`` puts it on the ledger, and
``outgoing.py`` makes the answers. ``inbox.py`` keeps every message that came and is the exceptions queue; it needs
none of the optional packages.
"""

"""ISO 20022 securities messages: instructions in, advices and statements out (docs/integrating/iso-20022.md).

``schemas.py`` parses, checks and writes XML, and ``bulk.py`` splits files of several messages. ``elements.py`` says
what the gateway does with each element. ``incoming.py`` reads a message, ``entering.py`` puts it on the ledger, and
``outgoing.py`` makes the answers. ``inbox.py`` keeps every message that came and is the exceptions queue.
"""

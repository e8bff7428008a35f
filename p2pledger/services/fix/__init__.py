"""FIX 4.4, and FIX 5.0 SP2 over FIXT.1.1 (docs/integrating/fix.md).

``message.py`` and ``tags.py`` are the values that applications handle, and ``codec.py`` turns them into bytes and back.
``dictionary.py`` validates messages, against the definitions of ``standard.py`` or a file read by ``quickfix.py``.
``session.py`` is the session protocol without I/O; it sends through ``outbound.py`` and keeps its state in
``store.py``. ``acceptor.py`` and ``initiator.py`` run sessions on Trio, through ``connection.py``. ``echo.py`` is the
smallest application.
"""

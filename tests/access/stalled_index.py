"""A ``sitecustomize.py`` that stalls the index for as long as ``sitecustomize.py.on`` exists beside it."""

STALLS = """
import os, sys, time
if "p2pledger.market.index" in " ".join(sys.orig_argv):
    from p2pledger.market.index.follower import Follower
    from p2pledger.market.index import service
    service._TIMEOUT_S = 0.2
    advance = Follower.advance
    Follower.advance = lambda self: time.sleep(0.2) or set() if os.path.exists(__file__ + ".on") else advance(self)
"""

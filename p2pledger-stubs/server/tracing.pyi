from p2pledger.engine.server.tracing import *

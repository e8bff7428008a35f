from p2pledger.engine.network.tracing import *

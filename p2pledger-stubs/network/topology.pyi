from p2pledger.engine.network.topology import *

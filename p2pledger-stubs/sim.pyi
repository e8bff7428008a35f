from p2pledger.lab.sim import *

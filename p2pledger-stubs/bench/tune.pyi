from p2pledger.lab.bench.tune import *

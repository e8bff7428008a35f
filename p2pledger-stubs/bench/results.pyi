from p2pledger.lab.bench.results import *

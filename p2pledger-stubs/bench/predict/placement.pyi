from p2pledger.lab.bench.predict.placement import *

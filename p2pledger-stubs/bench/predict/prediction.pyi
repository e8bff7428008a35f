from p2pledger.lab.bench.predict.prediction import *

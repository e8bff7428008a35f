from p2pledger.lab.load.trades import *

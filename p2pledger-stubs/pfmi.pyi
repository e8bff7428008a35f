from p2pledger.oversight.pfmi import *

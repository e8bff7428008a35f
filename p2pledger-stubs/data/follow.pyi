from p2pledger.oversight.data.follow import *

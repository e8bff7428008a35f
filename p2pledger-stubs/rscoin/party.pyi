from p2pledger.services.rscoin.party import *

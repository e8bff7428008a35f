from p2pledger.services.rscoin.wallet import *

from p2pledger.services.ocf import *

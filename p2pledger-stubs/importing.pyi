from p2pledger.services.importing import *

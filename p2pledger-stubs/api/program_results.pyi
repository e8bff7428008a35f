from p2pledger.client.api.program_results import *

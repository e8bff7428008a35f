from p2pledger.client.api.drafts import *

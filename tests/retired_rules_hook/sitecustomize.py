"""The fixture ``retired_rules_everywhere`` puts this folder on the path of the processes that a test starts."""

from p2pledger.primitives.chain import retired_rules

retired_rules._OLDEST_BUSINESS_RULES = 1

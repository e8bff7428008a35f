"""Commands that show and change the validators, rules and parameters of a network."""

"""The changes of an instruction's status before settlement, which many rules and tasks share.

participants.py    who has to agree, and who has
waiting.py         the wait for a counterpart
agreement.py       the match
holds.py           sets, releases and passes holds
ending.py          cancels or rejects an instruction
rejections.py      keeps a rejected side for its sender
expiry.py          ends the wait for agreement
reorganisation.py  restates open instructions in a reorganisation
retention.py       when the rows of late trades are finished
invariants.py      what must hold for every instruction
"""

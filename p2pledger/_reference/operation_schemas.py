"""Generated from the forms in p2pledger/primitives by `make forms`; do not edit."""

from typing import Any, TypeAlias

Shape: TypeAlias = tuple[Any, ...]

# fmt: off
# ruff: noqa: E501
# Code -> its schemas: (first rules version, how many fields at the end were added together, shapes).
SCHEMAS: dict[int, tuple[tuple[int, int, tuple[Shape, ...]], ...]] = {
    1: (  # transfer
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    2: (  # lock
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
        )),
    ),
    3: (  # release
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
        )),
    ),
    4: (  # issue
        (1, 0, (
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
        )),
    ),
    5: (  # redeem
        (1, 0, (
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
        )),
    ),
    6: (  # define
        (1, 0, (
            ("bytes", 16, 16),
            ("number", 0, 1),
            ("number", 0, 18),
            ("bytes", 32, 32),
            ("text", 1, 64),
        )),
        (4, 0, (
            ("bytes", 16, 16),
            ("number", 0, 1),
            ("number", 0, 18),
            ("bytes", 32, 32),
            ("text", 1, 200),
        )),
    ),
    7: (  # open
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("policy",),
        )),
    ),
    8: (  # set_policy
        (1, 0, (
            ("bytes", 32, 32),
            ("policy",),
        )),
    ),
    9: (  # pay
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
        )),
    ),
    10: (  # stake
        (1, 0, (
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
        )),
    ),
    11: (  # unstake
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    12: (  # set_finality
        (1, 0, (
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    13: (  # set_validators
        (1, 0, (
            ("number", 0, 18446744073709551615),
            ("list", 1, 1024, True, ("record", ("bytes", 32, 32), ("number", 1, 4294967295), ("text", 0, 64))),
            ("list", 1, 1024, True, ("record", ("bytes", 32, 32), ("bytes", 64, 64))),
        )),
    ),
    14: (  # report
        (1, 0, (
            ("bytes", 1, 1024),
            ("bytes", 1, 1024),
        )),
    ),
    15: (  # activate_rules
        (3, 0, (
            ("number", 1, 4294967295),
            ("number", 0, 18446744073709551615),
            ("list", 1, 1024, True, ("record", ("bytes", 32, 32), ("bytes", 64, 64))),
        )),
    ),
    18: (  # withdraw_proposal
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    20: (  # propose
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("text", 1, 200),
            ("list", 1, 8, False, ("record", ("text", 1, 32), ("list", 1, 64, False, ("bytes", 1, 4096)))),
            ("number", 0, 4611686018427387904),
        )),
    ),
    21: (  # cast_vote
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("list", 0, 9, False, ("number", 0, 8)),
        )),
    ),
    22: (  # decree
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("text", 1, 200),
            ("list", 1, 64, False, ("bytes", 1, 4096)),
        )),
    ),
    23: (  # port_account
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("policy",),
            ("bytes or nothing", 32),
        )),
    ),
    24: (  # port_holding
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
        )),
    ),
    25: (  # attest_latency
        (4, 0, (
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("number", 1, 86400000),
        )),
    ),
    26: (  # set_recovery
        (4, 0, (
            ("bytes", 32, 32),
            ("list", 0, 8, True, ("bytes", 32, 32)),
            ("number", 0, 8),
            ("number", 1, 2160),
            ("switch",),
        )),
    ),
    27: (  # start_recovery
        (4, 0, (
            ("bytes", 32, 32),
            ("list", 1, 8, True, ("bytes", 32, 32)),
            ("policy",),
            ("switch",),
        )),
    ),
    28: (  # order_recovery
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("policy",),
            ("bytes", 32, 32),
            ("number", 72, 2160),
        )),
    ),
    29: (  # cancel_recovery
        (4, 0, (
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("list", 1, 8, True, ("bytes", 32, 32)),
        )),
    ),
    32: (  # register_party
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("text", 1, 64),
            ("text", 0, 20),
            ("text", 2, 2),
            ("list", 1, 10, True, ("number", 0, 10)),
        )),
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("text", 1, 200),
            ("text", 0, 20),
            ("text", 2, 2),
            ("list", 1, 10, True, ("number", 0, 10)),
        )),
    ),
    33: (  # register_account
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 2),
            ("number", 0, 2),
            ("bytes or nothing", 32),
        )),
    ),
    34: (  # allocate
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    35: (  # set_permission
        (1, 0, (
            ("bytes", 32, 32),
            ("text", 1, 32),
            ("number", 0, 1),
            ("number", 0, 10),
            ("bytes or nothing", 32),
            ("list", 1, 64, True, ("number", 1, 65535)),
            ("text", 0, 6),
            ("bytes or nothing", 4),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
        )),
    ),
    36: (  # drop_permission
        (1, 0, (
            ("bytes", 32, 32),
            ("text", 1, 32),
        )),
    ),
    37: (  # describe
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 1),
            ("text", 6, 6),
            ("text", 0, 4),
            ("text", 1, 16),
            ("text", 3, 3),
            ("number", 0, 18446744073709551615),
            ("number", 0, 4294967295),
            ("number", 0, 4294967295),
            ("text", 1, 64),
            ("list", 0, 16, False, ("bytes", 32, 32)),
        )),
    ),
    38: (  # set_status
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 1),
        )),
    ),
    39: (  # accredit
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
        )),
    ),
    40: (  # set_venue
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("switch",),
        )),
    ),
    41: (  # set_holder_rules
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("list", 0, 8, True, ("text", 1, 16)),
            ("list", 0, 8, True, ("text", 1, 16)),
            ("list", 0, 256, True, ("text", 2, 2)),
            ("number", 0, 18446744073709551615),
            ("number", 0, 1000000),
        )),
    ),
    42: (  # trust_issuer
        (1, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("bytes", 32, 32),
            ("switch",),
        )),
    ),
    43: (  # issue_claim
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("text", 0, 64),
            ("number", 0, 18446744073709551615),
        )),
    ),
    44: (  # revoke_claim
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("text", 1, 16),
        )),
    ),
    45: (  # post_draft
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("list", 1, 32, False, ("bytes", 1, 32768)),
            ("number", 0, 18446744073709551615),
        )),
    ),
    46: (  # sign_draft
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    47: (  # execute_draft
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    48: (  # decline_draft
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("text", 0, 200),
        )),
    ),
    50: (  # instruct
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 1),
            ("bytes or nothing", 32),
            ("text", 0, 35),
            ("number", 0, 4294967295),
            ("number", 0, 4294967295),
            ("text", 0, 16),
            ("number", 0, 18446744073709551615),
            ("number", 1, 2048),
            ("list", 0, 600, False, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 16, 16), ("number", 0, 18446744073709551615))),
        )),
    ),
    51: (  # add_legs
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 2048),
            ("list", 1, 600, False, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 16, 16), ("number", 0, 18446744073709551615))),
        )),
    ),
    52: (  # affirm
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    53: (  # set_hold
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("switch",),
        )),
    ),
    54: (  # cancel
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    55: (  # lock_instruction
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    56: (  # settle
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    57: (  # place_offer
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 1, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 32),
        )),
    ),
    58: (  # take_offer
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 1, 18446744073709551615),
        )),
        (5, 4, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 1, 18446744073709551615),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    59: (  # withdraw_offer
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    60: (  # set_calendar
        (1, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("number", 0, 2880),
            ("list", 0, 6, True, ("number", 0, 6)),
            ("list", 0, 1024, True, ("number", 0, 4294967295)),
            ("number", 0, 1439),
            ("number", 0, 1440),
            ("number", 0, 1439),
            ("number", 0, 1),
        )),
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("number", 0, 2880),
            ("list", 0, 6, True, ("number", 0, 6)),
            ("list", 0, 4096, True, ("number", 0, 4294967295)),
            ("number", 0, 1439),
            ("number", 0, 1440),
            ("number", 0, 1439),
            ("number", 0, 1),
        )),
        (4, 3, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("number", 0, 2880),
            ("list", 0, 6, True, ("number", 0, 6)),
            ("list", 0, 4096, True, ("number", 0, 4294967295)),
            ("number", 0, 1439),
            ("number", 0, 1440),
            ("number", 0, 1439),
            ("number", 0, 1),
            ("list", 0, 1024, True, ("number", 0, 4294967295)),
            ("list", 0, 1024, True, ("record", ("number", 0, 4294967295), ("number", 0, 1439), ("number", 0, 1440))),
            ("list", 0, 256, True, ("record", ("number", 0, 18446744073709551615), ("number", 0, 2880))),
        )),
    ),
    61: (  # authorise_venue
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("switch",),
        )),
    ),
    62: (  # close_day
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("number", 0, 4294967295),
            ("text", 1, 100),
        )),
    ),
    63: (  # reopen_day
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("number", 0, 4294967295),
        )),
    ),
    65: (  # authorise_money
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 1),
            ("bytes or nothing", 16),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
            ("number", 0, 18446744073709551615),
        )),
    ),
    66: (  # attest
        (1, 0, (
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
        )),
    ),
    67: (  # pay_across
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("switch",),
        )),
    ),
    68: (  # release_payment
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    69: (  # cancel_payment
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    70: (  # quarantine
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("switch",),
            ("bytes", 32, 32),
        )),
        (4, 1, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("switch",),
            ("bytes", 32, 32),
            ("number", 0, 1),
        )),
    ),
    71: (  # set_payment_policy
        (1, 0, (
            ("bytes", 32, 32),
            ("text", 3, 3),
            ("switch",),
        )),
    ),
    72: (  # agree_link
        (1, 0, (
            ("bytes", 4, 4),
            ("bytes", 4, 4),
            ("bytes", 12, 12),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
        )),
    ),
    73: (  # end_link
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 4, 4),
            ("bytes", 4, 4),
            ("bytes", 12, 12),
        )),
    ),
    74: (  # cross
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 4, 4),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
        )),
    ),
    75: (  # reconcile
        (1, 0, (
            ("bytes", 16, 16),
            ("number", 0, 4294967295),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
        )),
    ),
    80: (  # order
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 4),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("list", 0, 5, False, ("number", 0, 4)),
            ("switch",),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
        )),
        (5, 1, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 4),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("list", 0, 5, False, ("number", 0, 4)),
            ("switch",),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
            ("list", 0, 256, False, ("bytes", 32, 32)),
        )),
    ),
    81: (  # appeal
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    82: (  # open_escrow
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
            ("list", 0, 16, True, ("bytes", 32, 32)),
            ("number", 0, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 32),
            ("number", 0, 18446744073709551615),
        )),
    ),
    83: (  # fulfil_escrow
        (1, 0, (
            ("bytes", 32, 32),
            ("list", 0, 16, True, ("bytes", 32, 32)),
            ("bytes", 0, 256),
        )),
    ),
    84: (  # return_escrow
        (1, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    85: (  # announce_action
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 2),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 4294967295),
            ("number", 0, 4294967295),
            ("text", 0, 16),
            ("number", 0, 2),
            ("number", 0, 20000000000),
            ("number", 0, 100000),
            ("number", 0, 100000),
            ("number", 0, 4294967295),
        )),
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 5),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 4294967295),
            ("number", 0, 4294967295),
            ("text", 0, 16),
            ("number", 0, 2),
            ("number", 0, 20000000000),
            ("number", 0, 100000),
            ("number", 0, 100000),
            ("number", 0, 4294967295),
        )),
    ),
    86: (  # withdraw_action
        (4, 0, (
            ("bytes", 32, 32),
        )),
    ),
    87: (  # fund_action
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    88: (  # agree_contract
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 1, 4096),
            ("list", 0, 4, False, ("bytes", 32, 32)),
            ("number", 0, 10000),
        )),
    ),
    89: (  # secure_contract
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    90: (  # release_collateral
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    91: (  # exercise_contract
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    92: (  # end_contract
        (4, 0, (
            ("bytes", 32, 32),
        )),
    ),
    93: (  # publish_value
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 64),
            ("number", 0, 4294967295),
            ("text", 1, 44),
        )),
    ),
    94: (  # service_bond
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 1, 4096),
            ("number", 1, 30),
            ("number", 0, 2),
            ("list", 0, 4, False, ("bytes", 32, 32)),
            ("number", 0, 10000),
        )),
    ),
    95: (  # agree_margin
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("text", 0, 64),
            ("list", 0, 16, False, ("record", ("bytes", 16, 16), ("number", 0, 20000000000))),
        )),
    ),
    96: (  # set_netting
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("number", 0, 2),
            ("list", 0, 96, True, ("number", 0, 1439)),
            ("bytes or nothing", 16),
            ("bytes or nothing", 32),
            ("list", 0, 16, False, ("record", ("bytes", 16, 16), ("number", 0, 20000000000))),
            ("list", 0, 4, False, ("bytes", 32, 32)),
            ("number", 0, 10000),
        )),
    ),
    97: (  # join_market
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 1, 4294967295),
        )),
    ),
    98: (  # post_cover
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    99: (  # withdraw_cover
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    100: (  # close_cycle
        (4, 0, (
            ("text", 1, 16),
            ("number", 1, 4294967295),
        )),
    ),
    101: (  # declare_default
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
        )),
    ),
    102: (  # leave_market
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
        )),
    ),
    104: (  # agree_repo_terms
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("list", 1, 16, False, ("record", ("bytes", 16, 16), ("number", 0, 20000000000))),
            ("list", 1, 4, False, ("bytes", 32, 32)),
            ("number", 0, 10000),
            ("number", 0, 18446744073709551615),
            ("number", 0, 30),
            ("number", 0, 20000000000),
            ("number", 360, 365),
            ("text", 0, 16),
        )),
    ),
    105: (  # open_repo
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 2),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 20000000000),
            ("number", 0, 4294967295),
            ("number", 0, 4294967295),
            ("number", 0, 1),
            ("number", 0, 18446744073709551615),
        )),
    ),
    106: (  # move_repo_margin
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("switch",),
        )),
    ),
    107: (  # reprice_repo
        (4, 0, (
            ("bytes", 32, 32),
            ("number", 0, 1),
        )),
    ),
    108: (  # substitute_repo
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    109: (  # change_repo_rate
        (4, 0, (
            ("bytes", 32, 32),
            ("number", 0, 20000000000),
            ("number", 0, 4294967295),
        )),
    ),
    110: (  # roll_repo
        (4, 0, (
            ("bytes", 32, 32),
            ("number", 0, 4294967295),
        )),
    ),
    111: (  # end_repo
        (4, 0, (
            ("bytes", 32, 32),
            ("number", 0, 4294967295),
            ("bytes or nothing", 32),
            ("switch",),
        )),
    ),
    112: (  # deliver_repo_part
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    113: (  # pair_off_repos
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    114: (  # novate_repo
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
        (5, 1, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("list", 0, 1, False, ("record", ("bytes", 16, 16), ("number", 0, 18446744073709551615), ("bytes", 16, 16), ("number", 0, 18446744073709551615), ("number", 0, 20000000000), ("number", 0, 4294967295), ("number", 0, 4294967295), ("number", 0, 4294967295), ("number", 0, 20000000000))),
        )),
    ),
    115: (  # close_out_repos
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("list", 0, 32, True, ("record", ("bytes", 16, 16), ("text", 1, 44))),
            ("switch",),
        )),
    ),
    116: (  # set_limit
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 3),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    117: (  # end_limit
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 3),
            ("bytes", 16, 16),
        )),
    ),
    118: (  # commit_units
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("text", 0, 16),
        )),
    ),
    119: (  # reserve_units
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("text", 0, 16),
        )),
    ),
    120: (  # release_units
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    123: (  # set_fail_rules
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("bytes", 16, 16),
            ("list", 1, 4, False, ("bytes", 32, 32)),
            ("list", 1, 32, False, ("record", ("text", 1, 24), ("number", 0, 20000000000), ("text", 0, 6))),
            ("list", 0, 1000, False, ("record", ("bytes", 16, 16), ("text", 0, 24))),
            ("number", 0, 20000000000),
            ("number", 0, 10000),
            ("number", 0, 20),
            ("number", 0, 1440),
        )),
    ),
    124: (  # authorise_penalties
        (4, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    125: (  # allow_partial
        (4, 0, (
            ("bytes", 32, 32),
            ("switch",),
            ("bytes or nothing", 32),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    126: (  # settle_part
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    127: (  # allocate_block
        (4, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("list", 1, 128, False, ("record", ("bytes", 32, 32), ("number", 0, 18446744073709551615))),
            ("list", 0, 16, False, ("bytes", 32, 32)),
        )),
    ),
    128: (  # retry_task
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 41, 41),
        )),
    ),
    129: (  # cancel_task
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 41, 41),
        )),
    ),
    132: (  # pay_obligation
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    133: (  # set_off_obligations
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    134: (  # write_off_obligation
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 32),
        )),
    ),
    140: (  # open_channel
        (6, 0, (
            ("bytes", 32, 32),
            ("text", 1, 48),
            ("list", 0, 32, True, ("bytes", 32, 32)),
            ("list", 0, 32, True, ("bytes", 32, 32)),
        )),
    ),
    141: (  # append_entry
        (6, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("text", 1, 48),
            ("bytes", 0, 32768),
            ("bytes", 0, 64),
        )),
    ),
    142: (  # close_channel
        (6, 0, (
            ("bytes", 32, 32),
            ("text", 1, 48),
        )),
    ),
    161: (  # set_book
        (5, 0, (
            ("bytes", 32, 32),
            ("text", 1, 16),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 1, 1000000),
            ("number", 0, 18446744073709551615),
            ("number", 0, 20000000000),
            ("number", 0, 1),
            ("switch",),
            ("text", 0, 16),
            ("list", 0, 16, True, ("record", ("number", 0, 1439), ("number", 0, 5))),
        )),
    ),
    162: (  # set_book_phase
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 5),
        )),
    ),
    163: (  # halt_book
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("switch",),
            ("text", 0, 64),
        )),
    ),
    164: (  # admit_trader
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("switch",),
        )),
    ),
    165: (  # enter_trading_order
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("number", 0, 1),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 0, 3),
            ("number", 0, 18446744073709551615),
            ("number", 0, 1),
            ("text", 0, 64),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
        )),
    ),
    166: (  # cancel_trading_order
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    167: (  # announce_reorganisation
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 7),
            ("bytes", 16, 16),
            ("number", 0, 4294967295),
            ("list", 1, 8, False, ("record", ("bytes", 16, 16), ("number", 0, 18446744073709551615), ("number", 1, 1000000000000), ("number", 0, 18446744073709551615), ("number", 1, 3))),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 3),
            ("text", 0, 16),
        )),
    ),
    168: (  # elect
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 1, 3),
        )),
    ),
    170: (  # post_indication
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 1),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
        )),
    ),
    171: (  # request_quotes
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 1),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("list", 0, 32, True, ("bytes", 32, 32)),
        )),
    ),
    172: (  # send_quote
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("number", 0, 1),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
        )),
    ),
    173: (  # accept_quote
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    174: (  # decline_posting
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    175: (  # withdraw_posting
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    178: (  # open_offering
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("text", 1, 64),
            ("number", 0, 5),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 32),
            ("list", 0, 8, True, ("text", 1, 16)),
            ("list", 0, 32, True, ("bytes", 32, 32)),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 1, 100),
            ("number", 0, 18446744073709551615),
            ("number", 0, 20000000000),
            ("number", 0, 366),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
        )),
    ),
    179: (  # open_campaign
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("text", 1, 64),
            ("number", 0, 99),
            ("list", 1, 16, False, ("record", ("text", 1, 64), ("number", 1, 100), ("number", 0, 18446744073709551615))),
            ("number", 1, 90),
            ("number", 1, 100),
            ("bytes or nothing", 32),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 32),
            ("list", 0, 8, True, ("text", 1, 16)),
            ("list", 0, 32, True, ("bytes", 32, 32)),
            ("number", 1, 100),
        )),
    ),
    180: (  # subscribe
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
        )),
    ),
    181: (  # bid_rate
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("number", 0, 20000000000),
            ("number", 0, 18446744073709551615),
        )),
    ),
    182: (  # withdraw_subscription
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    183: (  # cancel_offering
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    184: (  # reveal_secret
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    185: (  # report_milestone
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 1, 16),
            ("bytes", 32, 32),
        )),
    ),
    186: (  # vote_in_campaign
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 3),
            ("bytes or nothing", 32),
        )),
    ),
    187: (  # leave_campaign
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("switch",),
        )),
    ),
    190: (  # restrict_transfers
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("list", 0, 128, True, ("bytes", 32, 32)),
            ("list", 0, 12, True, ("bytes", 32, 32)),
            ("number", 0, 12),
            ("switch",),
            ("switch",),
            ("switch",),
            ("switch",),
            ("number", 1, 90),
            ("number", 1, 90),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 0, 20000000000),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("list", 0, 12, True, ("bytes", 32, 32)),
        )),
    ),
    191: (  # lift_restrictions
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("list", 0, 12, True, ("bytes", 32, 32)),
        )),
    ),
    192: (  # offer_sale
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
        )),
    ),
    193: (  # accept_sale
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    194: (  # approve_sale
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    195: (  # cancel_sale
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    196: (  # exercise_first_refusal
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    197: (  # tag_along
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    198: (  # propose_drag
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
        )),
    ),
    199: (  # consent_to_drag
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
        )),
    ),
    200: (  # set_share_class
        (5, 0, (
            ("bytes", 16, 16),
            ("text", 1, 100),
            ("text", 1, 16),
            ("number", 0, 18446744073709551615),
            ("switch",),
            ("bytes or nothing", 16),
            ("number", 1, 18446744073709551615),
            ("number", 1, 18446744073709551615),
            ("text", 1, 24),
            ("text", 1, 24),
        )),
    ),
    201: (  # set_option_pool
        (5, 0, (
            ("bytes", 16, 16),
            ("text", 1, 100),
            ("number", 0, 18446744073709551615),
        )),
    ),
    202: (  # grant_options
        (5, 0, (
            ("bytes", 16, 16),
            ("text", 1, 48),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 16),
            ("text", 0, 100),
            ("number", 0, 3),
            ("number", 0, 4294967295),
            ("number", 0, 4294967295),
            ("number", 0, 1200),
            ("number", 0, 1200),
            ("number", 1, 1200),
            ("number", 0, 6),
            ("list", 0, 128, False, ("record", ("text", 1, 64), ("number", 0, 4), ("number", 0, 4294967295), ("number", 1, 4294967295), ("switch",), ("number", 0, 18446744073709551615), ("number", 0, 4294967295), ("text", 0, 64), ("number", 0, 36600), ("number", 1, 1500), ("number", 0, 31), ("list", 0, 16, False, ("text", 1, 64)))),
        )),
        (6, 1, (
            ("bytes", 16, 16),
            ("text", 1, 48),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 16),
            ("text", 0, 100),
            ("number", 0, 3),
            ("number", 0, 4294967295),
            ("number", 0, 4294967295),
            ("number", 0, 1200),
            ("number", 0, 1200),
            ("number", 1, 1200),
            ("number", 0, 6),
            ("list", 0, 128, False, ("record", ("text", 1, 64), ("number", 0, 4), ("number", 0, 4294967295), ("number", 1, 4294967295), ("switch",), ("number", 0, 18446744073709551615), ("number", 0, 4294967295), ("text", 0, 64), ("number", 0, 36600), ("number", 1, 1500), ("number", 0, 31), ("list", 0, 16, False, ("text", 1, 64)))),
            ("list", 0, 8, True, ("record", ("number", 0, 7), ("number", 0, 36600), ("number", 0, 2))),
        )),
    ),
    203: (  # record_vesting
        (5, 0, (
            ("bytes", 16, 16),
            ("text", 1, 48),
            ("text", 0, 64),
            ("number", 0, 4294967295),
            ("number", 0, 18446744073709551615),
        )),
    ),
    204: (  # exercise_options
        (5, 0, (
            ("bytes", 16, 16),
            ("text", 1, 48),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 16),
        )),
    ),
    205: (  # cancel_options
        (5, 0, (
            ("bytes", 16, 16),
            ("text", 1, 48),
            ("number", 0, 18446744073709551615),
            ("switch",),
            ("text", 0, 100),
        )),
    ),
    206: (  # import_history
        (5, 0, (
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("list", 1, 32, False, ("record", ("number", 0, 4294967295), ("bytes", 1, 16384))),
        )),
    ),
    207: (  # issue_imported
        (5, 0, (
            ("bytes", 32, 32),
            ("list", 0, 32, False, ("record", ("bytes", 16, 16), ("bytes", 32, 32))),
        )),
    ),
    208: (  # record_leaver
        (6, 0, (
            ("bytes", 16, 16),
            ("text", 1, 48),
            ("number", 0, 7),
            ("number", 0, 4294967295),
            ("switch",),
        )),
    ),
    209: (  # add_record
        (6, 0, (
            ("bytes", 32, 32),
            ("text", 1, 48),
            ("number", 0, 4),
            ("bytes", 32, 32),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
            ("text", 0, 48),
            ("text", 0, 48),
            ("number", 0, 4294967295),
            ("text", 0, 1000),
            ("number", 0, 4294967295),
            ("number", 0, 1200),
            ("number", 0, 1200),
            ("number", 1, 1200),
            ("number", 0, 6),
            ("list", 0, 128, False, ("record", ("text", 1, 64), ("number", 0, 4), ("number", 0, 4294967295), ("number", 1, 4294967295), ("switch",), ("number", 0, 18446744073709551615), ("number", 0, 4294967295), ("text", 0, 64), ("number", 0, 36600), ("number", 1, 1500), ("number", 0, 31), ("list", 0, 16, False, ("text", 1, 64)))),
            ("text", 0, 12000),
        )),
    ),
    210: (  # vest_record
        (6, 0, (
            ("bytes", 32, 32),
            ("text", 1, 48),
            ("text", 0, 64),
            ("number", 0, 4294967295),
            ("bytes or nothing", 16),
            ("number", 0, 18446744073709551615),
            ("switch",),
        )),
    ),
    211: (  # end_record
        (6, 0, (
            ("bytes", 32, 32),
            ("text", 1, 48),
            ("number", 0, 3),
            ("list", 0, 32, False, ("text", 1, 48)),
            ("text", 0, 48),
            ("text", 0, 100),
            ("text", 0, 100),
        )),
    ),
    212: (  # call_vote
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("text", 1, 256),
            ("list", 1, 8, False, ("bytes", 16, 16)),
            ("number", 0, 4294967295),
            ("number", 0, 18446744073709551615),
            ("list", 0, 8, False, ("number", 1, 1000000)),
            ("switch",),
            ("text", 1, 32),
            ("text", 1, 32),
            ("number", 0, 2),
            ("list", 0, 32, False, ("text", 1, 64)),
            ("number", 0, 32),
            ("text", 0, 16),
            ("bytes or nothing", 32),
        )),
    ),
    213: (  # withdraw_vote
        (5, 0, (
            ("bytes", 32, 32),
        )),
    ),
    214: (  # cast_ballot
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("list", 0, 33, False, ("text", 1, 64)),
            ("list", 0, 33, False, ("number", 0, 18446744073709551615)),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
        )),
    ),
    215: (  # appoint_proxy
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
        )),
    ),
    217: (  # deploy_program
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("text", 1, 64),
            ("bytes", 1, 49152),
            ("number", 1, 3000000),
            ("list", 0, 8, False, ("record", ("bytes", 16, 16), ("number", 0, 18446744073709551615))),
            ("number", 0, 262144),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
            ("text", 0, 64),
        )),
    ),
    218: (  # call_program
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 0, 16384),
            ("number", 1, 3000000),
            ("list", 0, 8, False, ("record", ("bytes", 16, 16), ("number", 0, 18446744073709551615))),
        )),
    ),
    219: (  # publish_program_file
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 1, 61440),
        )),
    ),
    220: (  # wake_program
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 1000000, 3000000),
        )),
    ),
    221: (  # grow_program
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 262144),
        )),
    ),
    222: (  # sweep_program
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
        )),
    ),
    225: (  # earmark
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("list", 1, 16, False, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 16, 16), ("number", 0, 18446744073709551615))),
            ("list", 1, 7, True, ("record", ("bytes", 32, 32), ("bytes", 32, 32))),
            ("text", 0, 16),
            ("list", 0, 8, True, ("bytes", 32, 32)),
            ("number", 0, 18446744073709551615),
        )),
    ),
    226: (  # refuse_trade
        (5, 0, (
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("list", 2, 8, True, ("record", ("bytes", 32, 32), ("bytes", 32, 32))),
            ("bytes or nothing", 16),
            ("list", 0, 16, False, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 16, 16), ("number", 0, 18446744073709551615))),
            ("text", 0, 16),
            ("list", 0, 8, True, ("bytes", 32, 32)),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 32),
            ("list", 0, 128, False, ("bytes", 1, 1024)),
            ("bytes", 0, 24576),
            ("bytes", 0, 24576),
        )),
    ),
    227: (  # relay_votes
        (5, 0, (
            ("bytes", 32, 32),
            ("list", 1, 128, False, ("bytes", 1, 1024)),
            ("bytes", 0, 24576),
            ("bytes", 0, 192),
            ("list", 0, 256, False, ("record", ("bytes", 32, 32), ("number", 0, 2), ("bytes", 0, 5440))),
            ("number", 0, 18446744073709551615),
            ("bytes", 0, 5440),
        )),
    ),
    228: (  # relay_validators
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 0, 24576),
            ("list", 1, 128, False, ("bytes", 1, 1024)),
            ("bytes", 0, 24576),
        )),
    ),
    229: (  # report_fork
        (5, 0, (
            ("bytes", 32, 32),
            ("list", 1, 128, False, ("bytes", 1, 1024)),
            ("bytes", 0, 24576),
            ("list", 0, 128, False, ("bytes", 1, 1024)),
            ("bytes", 0, 24576),
        )),
    ),
    230: (  # checkpoint_link
        (5, 0, (
            ("bytes", 32, 32),
        )),
    ),
    235: (  # open_rscoin_period
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("list", 4, 32, False, ("record", ("bytes", 32, 32), ("text", 1, 253), ("number", 1, 65535))),
            ("list", 1, 8, False, ("record", ("bytes", 32, 32), ("number", 0, 18446744073709551615))),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
            ("number", 0, 18446744073709551615),
        )),
    ),
    236: (  # issue_rscoin
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
        )),
    ),
    237: (  # redeem_rscoin
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 33, 33),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("list", 0, 40, False, ("bytes", 32, 32)),
        )),
    ),
    238: (  # expel_mintette
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("record", ("record", ("bytes", 32, 32), ("number", 0, 18446744073709551615), ("bytes", 32, 32), ("bytes", 32, 32), ("number", 0, 18446744073709551615), ("bytes", 64, 64)), ("bytes", 1, 128), ("number", 0, 18446744073709551615), ("list", 0, 40, False, ("bytes", 32, 32))),
            ("record", ("record", ("bytes", 32, 32), ("number", 0, 18446744073709551615), ("bytes", 32, 32), ("bytes", 32, 32), ("number", 0, 18446744073709551615), ("bytes", 64, 64)), ("bytes", 1, 128), ("number", 0, 18446744073709551615), ("list", 0, 40, False, ("bytes", 32, 32))),
        )),
    ),
    239: (  # end_rscoin
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
        )),
    ),
    241: (  # open_pool
        (5, 0, (
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("record", ("bytes", 32, 32), ("bytes", 64, 64), ("bytes", 32, 32)),
            ("record", ("bytes", 32, 32), ("bytes", 64, 64), ("bytes", 32, 32)),
        )),
    ),
    242: (  # replace_pool_key
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("record", ("bytes", 32, 32), ("bytes", 64, 64), ("bytes", 32, 32)),
            ("text", 0, 255),
        )),
    ),
    243: (  # enter_pool
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("list", 0, 4, True, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 32, 32))), ("list", 2, 2, False, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 96, 96), ("bytes", 96, 96), ("bytes", 745, 745))), ("bytes", 736, 736), ("list", 2, 2, False, ("bytes", 160, 160)), ("bytes", 32, 32)),
            ("number", 0, 18446744073709551615),
        )),
    ),
    244: (  # transfer_notes
        (5, 0, (
            ("bytes", 16, 16),
            ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("list", 0, 4, True, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 32, 32))), ("list", 2, 2, False, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 96, 96), ("bytes", 96, 96), ("bytes", 745, 745))), ("bytes", 736, 736), ("list", 2, 2, False, ("bytes", 160, 160)), ("bytes", 32, 32)),
            ("number", 0, 18446744073709551615),
        )),
    ),
    245: (  # leave_pool
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("list", 0, 4, True, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 32, 32))), ("list", 2, 2, False, ("record", ("bytes", 32, 32), ("bytes", 32, 32), ("bytes", 96, 96), ("bytes", 96, 96), ("bytes", 745, 745))), ("bytes", 736, 736), ("list", 2, 2, False, ("bytes", 160, 160)), ("bytes", 32, 32)),
            ("number", 0, 18446744073709551615),
        )),
    ),
    246: (  # withdraw_note
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
        )),
    ),
    247: (  # freeze_notes
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 16, 16),
            ("list", 1, 64, True, ("bytes", 32, 32)),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
        )),
    ),
    248: (  # release_notes
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("list", 1, 64, True, ("bytes", 32, 32)),
        )),
    ),
    249: (  # seize_note
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("bytes", 96, 96),
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("number", 0, 18446744073709551615),
            ("bytes or nothing", 32),
            ("bytes or nothing", 32),
        )),
    ),
    250: (  # pay_pool_income
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
        )),
    ),
    251: (  # redeem_notes
        (5, 0, (
            ("bytes", 16, 16),
            ("list", 1, 64, True, ("bytes", 32, 32)),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
        )),
    ),
    252: (  # close_pool
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 16, 16),
        )),
    ),
    253: (  # stop_market
        (5, 0, (
            ("bytes", 32, 32),
            ("bytes", 32, 32),
            ("bytes", 16, 16),
            ("number", 0, 18446744073709551615),
            ("bytes", 32, 32),
        )),
    ),
}

"""The methods and properties that the Python reference lists. Listing one makes it public for good."""

_GOSSIP_NODE = "address counters disconnect flush join key leave peers publish subscribe wait_for_peers watch_peers"

PUBLIC_METHODS = {
    "application": {
        "Account": "of_key of_member",
        "ApplicationEvent": "decode",
        "Call": "decode with_options",
        "Context": "accept balance cancel_wake_up emit height paid pay sender store time_ms wake_at",
        "Rejected": "detail reason",
        "Store": "get scan",
        "Table": "decode delete get has key name put scan",
    },
    "client": {
        "Client": """aclose actions assets at ballots batch beneficiaries block board book book_bars book_orders
            book_trades books breaks campaign capacity channels check_trades connect contract contracts counters
            cycle_legs cycle_nets directory draft evidence explain face_values
            fail_rules final_height finish follow forecast forks
            genesis hash_lock head holders holdings identifiers income index_port instruction instruction_list
            firm_trade instruction_charges instruction_terms place_of_trade side_answers trade_breaks
            instruction_reasons instructions investor keep_outbox least_fee limits lookup losses lottery money_supply
            negotiations netting next_block node obligations offering offerings order_records orders outturns
            parked_tasks party penalties positions posted_draft posted_drafts proofs proposal proposals query
            published_values
            read_barrier readers reconnect record_proof recovery reorganisation repo repos restrictions row rows
            rulebook sale sales settled settlements shortages signers simulate standing status storage submit
            submit_and_wait subscriptions supply tasks traders trading_order trading_orders transact transactions turns
            unfinished
            venue_report venue_standing view vote votes voting_rights wait_closed wait_settled""",
    },
    "cluster": {
        "Cluster": """add address advance ahead_ms bandwidth client connect consortium cut delay fast_forward faults
            follow_logs genesis heal kill ledger log_path logs loss node nodes open_ledger pause ps restart restore skew
            snapshot stop upgrade_application""",
        "Node": "address genesis ledger name status",
        "Genesis": "check decode encode hashes issued network_id",
    },
    "errors": {
        "NotFinalInTime": "signed transaction_id",
    },
    "events": {
        "Event": "time",
        "Moved": "payment_reference time",
        "Changed": "time",
        "Execution": "time",
    },
    "gossip": {
        "AsyncioNode": f"aclose {_GOSSIP_NODE}",
        "BlockingNode": f"aio close {_GOSSIP_NODE}",
        "BlockingSubscription": "close missed receive",
        "Node": _GOSSIP_NODE,
        "PeerEvents": "close missed receive",
        "Subscription": "close missed receive",
    },
    "importing": {
        "Format": "load",
        "Report": "check is_complete ok",
    },
    "ledger": {
        "Ledger": """accept_break find_route firm_trade pay_by_route side_answers trade_breaks
            aclose all_of ballots board book books buy call_program campaign cancel_trading_order
            cancel_trading_orders cap_table certificate_chain check_draw clock_ms decline deploy_program depth do draft
            app application application_events application_wake_ups call query
            call_all call_values draft_calls follow_application_events simulate_call simulate_calls
            approval approvals approve reject request_approval
            draft_of draft_program_call drafts each_of enter_pool enter_sides events executions find_outcome holdings
            confidential_income leave_pool lodge_tickets
            market names negotiations offering offerings operation outturns post posted program program_events
            program_runs programs publish_price read_barrier read_program record_proof recovery reorganisation
            replace_trading_order restrictions sale sales sell sign sign_posted signing submit subscriptions
            trace_program trace_program_run trade trading_order trading_orders transfer verify_program vesting vote
            statement tasks votes withdraw_notes""",
        "Outcome": "check made ok reason",
        "TrackedTransaction": "id is_sent item once outcome",
    },
    "contract-texts": {
        "TextCheck": "ok",
    },
    "linked-ledgers": {
        "LinkedLedgers": """describe draft_earmark earmark finish links propose_link refuse relayer status terms text
            trades vote_link wait""",
    },
    "program-results": {
        "Failure": "hint",
        "ProgramOutcome": "check made ok reason",
        "Simulation": "ok sentence",
        "Verification": "ok",
    },
    "proofs": {
        "LightClient": "account application_value header holding row sync",
    },
    "replication": {
        "Replica": "disagreements export machine position query read status submit wait_for",
        "StateMachine": "apply restore snapshot",
    },
    "signing": {
        "Keypair": "from_seed generate is_external seed sign unlock",
        "KeyFile": "load save set_passphrase",
        "ExternalSigner": "close is_external sign unlock",
        "Pkcs11Token": "generate key",
        "Draft": "check decode encode id load merge missing rows save sign signatures signed text",
        "ApprovalRequest": "id status text",
        "PostedDraft": "id missing status text",
    },
    "transactions": {
        "Transaction": "encode id message read sign signed",
        "SignedTransaction": "decode signers",
    },
    "validation": {
        "Block": "decode encode height id sealed",
        "BlockResult": "count receipts refused",
        "Chain": "account balance build check copy execute height screen state state_root time_ms",
        "Flags": "invalid",
        "MerkleProof": "verify",
        "MerkleTree": "proof root",
        "Receipt": "decode encode reason sentence succeeded",
        "Sandbox": """account balance build check copy execute height keypair operation record_id screen sign state
            advance app application_events application_wake_ups call from_backup query sign_call upgrade_application
            call_all follow_application_events simulate_call simulate_calls
            state_root time_ms transfer""",
        "Timings": "total_s",
    },
    "workload": {
        "Request": "of",
        "Setup": "define_money define_security do open_accounts",
    },
}
"""Page -> class -> names."""

/* Generated from the forms in p2pledger/primitives by `make forms`; do not edit. */

#ifndef P2L_FORMS_LATER_H
#define P2L_FORMS_LATER_H

/* define */
static const struct field GROWN_6[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_NUMBER, 0, 0, 18},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 200},
};

/* activate_rules */
static const struct field FORM_15[] = {
    {FIELD_NUMBER, 0, 1, 4294967295u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 3, 1, 1024},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 64, 64},
};

/* withdraw_proposal */
static const struct field FORM_18[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};

/* propose */
static const struct field FORM_20[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 200},
    {FIELD_LIST, 4, 1, 8},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_TEXT, 0, 1, 32},
            {FIELD_LIST, 1, 1, 64},
                {FIELD_BYTES, 0, 1, 4096},
    {FIELD_NUMBER, 0, 0, 4611686018427387904u},
};

/* cast_vote */
static const struct field FORM_21[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_LIST, 1, 0, 9},
        {FIELD_NUMBER, 0, 0, 8},
};

/* decree */
static const struct field FORM_22[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 200},
    {FIELD_LIST, 1, 1, 64},
        {FIELD_BYTES, 0, 1, 4096},
};

/* port_account */
static const struct field FORM_23[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_POLICY, 0, 0, 0},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};

/* port_holding */
static const struct field FORM_24[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
};

/* attest_latency */
static const struct field FORM_25[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 86400000},
};

/* set_recovery */
static const struct field FORM_26[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_ASCENDING_LIST, 1, 0, 8},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 8},
    {FIELD_NUMBER, 0, 1, 2160},
    {FIELD_SWITCH, 0, 0, 0},
};

/* start_recovery */
static const struct field FORM_27[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_ASCENDING_LIST, 1, 1, 8},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_POLICY, 0, 0, 0},
    {FIELD_SWITCH, 0, 0, 0},
};

/* order_recovery */
static const struct field FORM_28[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_POLICY, 0, 0, 0},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 72, 2160},
};

/* cancel_recovery */
static const struct field FORM_29[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 1, 1, 8},
        {FIELD_BYTES, 0, 32, 32},
};

/* register_party */
static const struct field GROWN_32[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 200},
    {FIELD_TEXT, 0, 0, 20},
    {FIELD_TEXT, 0, 2, 2},
    {FIELD_ASCENDING_LIST, 1, 1, 10},
        {FIELD_NUMBER, 0, 0, 10},
};

/* post_draft */
static const struct field FORM_45[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_LIST, 1, 1, 32},
        {FIELD_BYTES, 0, 1, 32768},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* sign_draft */
static const struct field FORM_46[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};

/* execute_draft */
static const struct field FORM_47[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};

/* decline_draft */
static const struct field FORM_48[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 0, 200},
};

/* set_calendar */
static const struct field GROWN_60[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 0, 2880},
    {FIELD_ASCENDING_LIST, 1, 0, 6},
        {FIELD_NUMBER, 0, 0, 6},
    {FIELD_ASCENDING_LIST, 1, 0, 4096},
        {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 1439},
    {FIELD_NUMBER, 0, 0, 1440},
    {FIELD_NUMBER, 0, 0, 1439},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_ASCENDING_LIST, 1, 0, 1024},
        {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_ASCENDING_LIST, 4, 0, 1024},
        {FIELD_RECORD, 0, 0, 3},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_NUMBER, 0, 0, 1439},
            {FIELD_NUMBER, 0, 0, 1440},
    {FIELD_ASCENDING_LIST, 3, 0, 256},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_NUMBER, 0, 0, 2880},
};

/* close_day */
static const struct field FORM_62[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_TEXT, 0, 1, 100},
};

/* reopen_day */
static const struct field FORM_63[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 0, 4294967295u},
};

/* quarantine */
static const struct field GROWN_70[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 1},
};

/* announce_action */
static const struct field FORM_85[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 2},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_TEXT, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 2},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 0, 100000},
    {FIELD_NUMBER, 0, 0, 100000},
    {FIELD_NUMBER, 0, 0, 4294967295u},
};

/* withdraw_action */
static const struct field FORM_86[] = {
    {FIELD_BYTES, 0, 32, 32},
};

/* fund_action */
static const struct field FORM_87[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* agree_contract */
static const struct field FORM_88[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 1, 4096},
    {FIELD_LIST, 1, 0, 4},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 10000},
};

/* secure_contract */
static const struct field FORM_89[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* release_collateral */
static const struct field FORM_90[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* exercise_contract */
static const struct field FORM_91[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};

/* end_contract */
static const struct field FORM_92[] = {
    {FIELD_BYTES, 0, 32, 32},
};

/* publish_value */
static const struct field FORM_93[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 64},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_TEXT, 0, 1, 44},
};

/* service_bond */
static const struct field FORM_94[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 1, 4096},
    {FIELD_NUMBER, 0, 1, 30},
    {FIELD_NUMBER, 0, 0, 2},
    {FIELD_LIST, 1, 0, 4},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 10000},
};

/* agree_margin */
static const struct field FORM_95[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_TEXT, 0, 0, 64},
    {FIELD_LIST, 3, 0, 16},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 20000000000u},
};

/* set_netting */
static const struct field FORM_96[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 0, 2},
    {FIELD_ASCENDING_LIST, 1, 0, 96},
        {FIELD_NUMBER, 0, 0, 1439},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_LIST, 3, 0, 16},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_LIST, 1, 0, 4},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 10000},
};

/* join_market */
static const struct field FORM_97[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 4294967295u},
};

/* post_cover */
static const struct field FORM_98[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* withdraw_cover */
static const struct field FORM_99[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* close_cycle */
static const struct field FORM_100[] = {
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 1, 4294967295u},
};

/* declare_default */
static const struct field FORM_101[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
};

/* leave_market */
static const struct field FORM_102[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
};

/* agree_repo_terms */
static const struct field FORM_104[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_LIST, 3, 1, 16},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_LIST, 1, 1, 4},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 10000},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 30},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 360, 365},
    {FIELD_TEXT, 0, 0, 16},
};

/* open_repo */
static const struct field FORM_105[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 2},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* move_repo_margin */
static const struct field FORM_106[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_SWITCH, 0, 0, 0},
};

/* reprice_repo */
static const struct field FORM_107[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 1},
};

/* substitute_repo */
static const struct field FORM_108[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* change_repo_rate */
static const struct field FORM_109[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
};

/* roll_repo */
static const struct field FORM_110[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 4294967295u},
};

/* end_repo */
static const struct field FORM_111[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_SWITCH, 0, 0, 0},
};

/* deliver_repo_part */
static const struct field FORM_112[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* pair_off_repos */
static const struct field FORM_113[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};

/* novate_repo */
static const struct field FORM_114[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};

/* close_out_repos */
static const struct field FORM_115[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_ASCENDING_LIST, 3, 0, 32},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_TEXT, 0, 1, 44},
    {FIELD_SWITCH, 0, 0, 0},
};

/* set_limit */
static const struct field FORM_116[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* end_limit */
static const struct field FORM_117[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_BYTES, 0, 16, 16},
};

/* commit_units */
static const struct field FORM_118[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_TEXT, 0, 0, 16},
};

/* reserve_units */
static const struct field FORM_119[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_TEXT, 0, 0, 16},
};

/* release_units */
static const struct field FORM_120[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* set_fail_rules */
static const struct field FORM_123[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_LIST, 1, 1, 4},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_LIST, 4, 1, 32},
        {FIELD_RECORD, 0, 0, 3},
            {FIELD_TEXT, 0, 1, 24},
            {FIELD_NUMBER, 0, 0, 20000000000u},
            {FIELD_TEXT, 0, 0, 6},
    {FIELD_LIST, 3, 0, 1000},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_TEXT, 0, 0, 24},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 0, 10000},
    {FIELD_NUMBER, 0, 0, 20},
    {FIELD_NUMBER, 0, 0, 1440},
};

/* authorise_penalties */
static const struct field FORM_124[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* allow_partial */
static const struct field FORM_125[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* settle_part */
static const struct field FORM_126[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};

/* allocate_block */
static const struct field FORM_127[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_LIST, 3, 1, 128},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_LIST, 1, 0, 16},
        {FIELD_BYTES, 0, 32, 32},
};

static const struct later_form LATER_FORMS[] = {
    [0] = {0, {NULL, 0}},
    [6] = {4, {GROWN_6, 5}},
    [15] = {3, {FORM_15, 3}},
    [18] = {4, {FORM_18, 2}},
    [20] = {4, {FORM_20, 5}},
    [21] = {4, {FORM_21, 3}},
    [22] = {4, {FORM_22, 4}},
    [23] = {4, {FORM_23, 4}},
    [24] = {4, {FORM_24, 4}},
    [25] = {4, {FORM_25, 3}},
    [26] = {4, {FORM_26, 5}},
    [27] = {4, {FORM_27, 4}},
    [28] = {4, {FORM_28, 6}},
    [29] = {4, {FORM_29, 3}},
    [32] = {4, {GROWN_32, 6}},
    [45] = {4, {FORM_45, 4}},
    [46] = {4, {FORM_46, 2}},
    [47] = {4, {FORM_47, 2}},
    [48] = {4, {FORM_48, 3}},
    [60] = {4, {GROWN_60, 12}},
    [62] = {4, {FORM_62, 4}},
    [63] = {4, {FORM_63, 3}},
    [70] = {4, {GROWN_70, 5}},
    [85] = {4, {FORM_85, 15}},
    [86] = {4, {FORM_86, 1}},
    [87] = {4, {FORM_87, 3}},
    [88] = {4, {FORM_88, 6}},
    [89] = {4, {FORM_89, 4}},
    [90] = {4, {FORM_90, 4}},
    [91] = {4, {FORM_91, 2}},
    [92] = {4, {FORM_92, 1}},
    [93] = {4, {FORM_93, 4}},
    [94] = {4, {FORM_94, 8}},
    [95] = {4, {FORM_95, 6}},
    [96] = {4, {FORM_96, 9}},
    [97] = {4, {FORM_97, 5}},
    [98] = {4, {FORM_98, 4}},
    [99] = {4, {FORM_99, 4}},
    [100] = {4, {FORM_100, 2}},
    [101] = {4, {FORM_101, 2}},
    [102] = {4, {FORM_102, 2}},
    [104] = {4, {FORM_104, 11}},
    [105] = {4, {FORM_105, 13}},
    [106] = {4, {FORM_106, 6}},
    [107] = {4, {FORM_107, 2}},
    [108] = {4, {FORM_108, 3}},
    [109] = {4, {FORM_109, 3}},
    [110] = {4, {FORM_110, 2}},
    [111] = {4, {FORM_111, 4}},
    [112] = {4, {FORM_112, 4}},
    [113] = {4, {FORM_113, 2}},
    [114] = {4, {FORM_114, 2}},
    [115] = {4, {FORM_115, 5}},
    [116] = {4, {FORM_116, 5}},
    [117] = {4, {FORM_117, 4}},
    [118] = {4, {FORM_118, 5}},
    [119] = {4, {FORM_119, 5}},
    [120] = {4, {FORM_120, 5}},
    [123] = {4, {FORM_123, 10}},
    [124] = {4, {FORM_124, 4}},
    [125] = {4, {FORM_125, 5}},
    [126] = {4, {FORM_126, 4}},
    [127] = {4, {FORM_127, 5}},
};

#endif

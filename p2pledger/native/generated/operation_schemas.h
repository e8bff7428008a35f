/* Generated from the forms in p2pledger/primitives by `make forms`; do not edit. */

#ifndef P2L_OPERATION_SCHEMAS_H
#define P2L_OPERATION_SCHEMAS_H

/* transfer */
static const struct field FIELDS_1_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_1[] = {{FIELDS_1_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* lock */
static const struct field FIELDS_2_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_2[] = {{FIELDS_2_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* release */
static const struct field FIELDS_3_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_3[] = {{FIELDS_3_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* issue */
static const struct field FIELDS_4_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_4[] = {{FIELDS_4_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* redeem */
static const struct field FIELDS_5_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_5[] = {{FIELDS_5_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* define */
static const struct field FIELDS_6_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_NUMBER, 0, 0, 18},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 64},
};
static const struct field FIELDS_6_1[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_NUMBER, 0, 0, 18},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 200},
};
static const struct schema SCHEMAS_6[] = {{FIELDS_6_0, 1, 5, 0}, {FIELDS_6_1, 4, 5, 0}, {NULL, 0, 0, 0}};

/* open */
static const struct field FIELDS_7_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_POLICY, 0, 0, 0},
};
static const struct schema SCHEMAS_7[] = {{FIELDS_7_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* set_policy */
static const struct field FIELDS_8_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_POLICY, 0, 0, 0},
};
static const struct schema SCHEMAS_8[] = {{FIELDS_8_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* pay */
static const struct field FIELDS_9_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_9[] = {{FIELDS_9_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* stake */
static const struct field FIELDS_10_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_10[] = {{FIELDS_10_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* unstake */
static const struct field FIELDS_11_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_11[] = {{FIELDS_11_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* set_finality */
static const struct field FIELDS_12_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_12[] = {{FIELDS_12_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* set_validators */
static const struct field FIELDS_13_0[] = {
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 4, 1, 1024},
        {FIELD_RECORD, 0, 0, 3},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_NUMBER, 0, 1, 4294967295u},
            {FIELD_TEXT, 0, 0, 64},
    {FIELD_ASCENDING_LIST, 3, 1, 1024},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 64, 64},
};
static const struct schema SCHEMAS_13[] = {{FIELDS_13_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* report */
static const struct field FIELDS_14_0[] = {
    {FIELD_BYTES, 0, 1, 1024},
    {FIELD_BYTES, 0, 1, 1024},
};
static const struct schema SCHEMAS_14[] = {{FIELDS_14_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* activate_rules */
static const struct field FIELDS_15_0[] = {
    {FIELD_NUMBER, 0, 1, 4294967295u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 3, 1, 1024},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 64, 64},
};
static const struct schema SCHEMAS_15[] = {{FIELDS_15_0, 3, 3, 0}, {NULL, 0, 0, 0}};

/* withdraw_proposal */
static const struct field FIELDS_18_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_18[] = {{FIELDS_18_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* propose */
static const struct field FIELDS_20_0[] = {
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
static const struct schema SCHEMAS_20[] = {{FIELDS_20_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* cast_vote */
static const struct field FIELDS_21_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_LIST, 1, 0, 9},
        {FIELD_NUMBER, 0, 0, 8},
};
static const struct schema SCHEMAS_21[] = {{FIELDS_21_0, 4, 3, 0}, {NULL, 0, 0, 0}};

/* decree */
static const struct field FIELDS_22_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 200},
    {FIELD_LIST, 1, 1, 64},
        {FIELD_BYTES, 0, 1, 4096},
};
static const struct schema SCHEMAS_22[] = {{FIELDS_22_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* port_account */
static const struct field FIELDS_23_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_POLICY, 0, 0, 0},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_23[] = {{FIELDS_23_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* port_holding */
static const struct field FIELDS_24_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_24[] = {{FIELDS_24_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* attest_latency */
static const struct field FIELDS_25_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 86400000},
};
static const struct schema SCHEMAS_25[] = {{FIELDS_25_0, 4, 3, 0}, {NULL, 0, 0, 0}};

/* set_recovery */
static const struct field FIELDS_26_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_ASCENDING_LIST, 1, 0, 8},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 8},
    {FIELD_NUMBER, 0, 1, 2160},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_26[] = {{FIELDS_26_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* start_recovery */
static const struct field FIELDS_27_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_ASCENDING_LIST, 1, 1, 8},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_POLICY, 0, 0, 0},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_27[] = {{FIELDS_27_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* order_recovery */
static const struct field FIELDS_28_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_POLICY, 0, 0, 0},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 72, 2160},
};
static const struct schema SCHEMAS_28[] = {{FIELDS_28_0, 4, 6, 0}, {NULL, 0, 0, 0}};

/* cancel_recovery */
static const struct field FIELDS_29_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 1, 1, 8},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_29[] = {{FIELDS_29_0, 4, 3, 0}, {NULL, 0, 0, 0}};

/* register_party */
static const struct field FIELDS_32_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 64},
    {FIELD_TEXT, 0, 0, 20},
    {FIELD_TEXT, 0, 2, 2},
    {FIELD_ASCENDING_LIST, 1, 1, 10},
        {FIELD_NUMBER, 0, 0, 10},
};
static const struct field FIELDS_32_1[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 200},
    {FIELD_TEXT, 0, 0, 20},
    {FIELD_TEXT, 0, 2, 2},
    {FIELD_ASCENDING_LIST, 1, 1, 10},
        {FIELD_NUMBER, 0, 0, 10},
};
static const struct schema SCHEMAS_32[] = {{FIELDS_32_0, 1, 6, 0}, {FIELDS_32_1, 4, 6, 0}, {NULL, 0, 0, 0}};

/* register_account */
static const struct field FIELDS_33_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 2},
    {FIELD_NUMBER, 0, 0, 2},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_33[] = {{FIELDS_33_0, 1, 6, 0}, {NULL, 0, 0, 0}};

/* allocate */
static const struct field FIELDS_34_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_34[] = {{FIELDS_34_0, 1, 5, 0}, {NULL, 0, 0, 0}};

/* set_permission */
static const struct field FIELDS_35_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 32},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_NUMBER, 0, 0, 10},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_ASCENDING_LIST, 1, 1, 64},
        {FIELD_NUMBER, 0, 1, 65535},
    {FIELD_TEXT, 0, 0, 6},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 4},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_35[] = {{FIELDS_35_0, 1, 11, 0}, {NULL, 0, 0, 0}};

/* drop_permission */
static const struct field FIELDS_36_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 32},
};
static const struct schema SCHEMAS_36[] = {{FIELDS_36_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* describe */
static const struct field FIELDS_37_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_TEXT, 0, 6, 6},
    {FIELD_TEXT, 0, 0, 4},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_TEXT, 0, 3, 3},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_TEXT, 0, 1, 64},
    {FIELD_LIST, 1, 0, 16},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_37[] = {{FIELDS_37_0, 1, 12, 0}, {NULL, 0, 0, 0}};

/* set_status */
static const struct field FIELDS_38_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 1},
};
static const struct schema SCHEMAS_38[] = {{FIELDS_38_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* accredit */
static const struct field FIELDS_39_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_39[] = {{FIELDS_39_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* set_venue */
static const struct field FIELDS_40_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_40[] = {{FIELDS_40_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* set_holder_rules */
static const struct field FIELDS_41_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_ASCENDING_LIST, 1, 0, 8},
        {FIELD_TEXT, 0, 1, 16},
    {FIELD_ASCENDING_LIST, 1, 0, 8},
        {FIELD_TEXT, 0, 1, 16},
    {FIELD_ASCENDING_LIST, 1, 0, 256},
        {FIELD_TEXT, 0, 2, 2},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 1000000},
};
static const struct schema SCHEMAS_41[] = {{FIELDS_41_0, 1, 7, 0}, {NULL, 0, 0, 0}};

/* trust_issuer */
static const struct field FIELDS_42_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_42[] = {{FIELDS_42_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* issue_claim */
static const struct field FIELDS_43_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_TEXT, 0, 0, 64},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_43[] = {{FIELDS_43_0, 1, 5, 0}, {NULL, 0, 0, 0}};

/* revoke_claim */
static const struct field FIELDS_44_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
};
static const struct schema SCHEMAS_44[] = {{FIELDS_44_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* post_draft */
static const struct field FIELDS_45_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_LIST, 1, 1, 32},
        {FIELD_BYTES, 0, 1, 32768},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_45[] = {{FIELDS_45_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* sign_draft */
static const struct field FIELDS_46_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_46[] = {{FIELDS_46_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* execute_draft */
static const struct field FIELDS_47_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_47[] = {{FIELDS_47_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* decline_draft */
static const struct field FIELDS_48_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 0, 200},
};
static const struct schema SCHEMAS_48[] = {{FIELDS_48_0, 4, 3, 0}, {NULL, 0, 0, 0}};

/* instruct */
static const struct field FIELDS_50_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_TEXT, 0, 0, 35},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_TEXT, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 2048},
    {FIELD_LIST, 5, 0, 600},
        {FIELD_RECORD, 0, 0, 4},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_50[] = {{FIELDS_50_0, 1, 11, 0}, {NULL, 0, 0, 0}};

/* add_legs */
static const struct field FIELDS_51_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 2048},
    {FIELD_LIST, 5, 1, 600},
        {FIELD_RECORD, 0, 0, 4},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_51[] = {{FIELDS_51_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* affirm */
static const struct field FIELDS_52_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_52[] = {{FIELDS_52_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* set_hold */
static const struct field FIELDS_53_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_53[] = {{FIELDS_53_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* cancel */
static const struct field FIELDS_54_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_54[] = {{FIELDS_54_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* lock_instruction */
static const struct field FIELDS_55_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_55[] = {{FIELDS_55_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* settle */
static const struct field FIELDS_56_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_56[] = {{FIELDS_56_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* place_offer */
static const struct field FIELDS_57_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_57[] = {{FIELDS_57_0, 1, 9, 0}, {NULL, 0, 0, 0}};

/* take_offer */
static const struct field FIELDS_58_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 1, 18446744073709551615u},
};
static const struct field FIELDS_58_1[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 1, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_58[] = {{FIELDS_58_0, 1, 3, 0}, {FIELDS_58_1, 5, 7, 4}, {NULL, 0, 0, 0}};

/* withdraw_offer */
static const struct field FIELDS_59_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_59[] = {{FIELDS_59_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* set_calendar */
static const struct field FIELDS_60_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 0, 2880},
    {FIELD_ASCENDING_LIST, 1, 0, 6},
        {FIELD_NUMBER, 0, 0, 6},
    {FIELD_ASCENDING_LIST, 1, 0, 1024},
        {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 1439},
    {FIELD_NUMBER, 0, 0, 1440},
    {FIELD_NUMBER, 0, 0, 1439},
    {FIELD_NUMBER, 0, 0, 1},
};
static const struct field FIELDS_60_1[] = {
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
};
static const struct field FIELDS_60_2[] = {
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
static const struct schema SCHEMAS_60[] = {{FIELDS_60_0, 1, 9, 0}, {FIELDS_60_1, 4, 9, 0}, {FIELDS_60_2, 4, 12, 3}, {NULL, 0, 0, 0}};

/* authorise_venue */
static const struct field FIELDS_61_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_61[] = {{FIELDS_61_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* close_day */
static const struct field FIELDS_62_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_TEXT, 0, 1, 100},
};
static const struct schema SCHEMAS_62[] = {{FIELDS_62_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* reopen_day */
static const struct field FIELDS_63_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 0, 4294967295u},
};
static const struct schema SCHEMAS_63[] = {{FIELDS_63_0, 4, 3, 0}, {NULL, 0, 0, 0}};

/* authorise_money */
static const struct field FIELDS_65_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_65[] = {{FIELDS_65_0, 1, 7, 0}, {NULL, 0, 0, 0}};

/* attest */
static const struct field FIELDS_66_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_66[] = {{FIELDS_66_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* pay_across */
static const struct field FIELDS_67_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_67[] = {{FIELDS_67_0, 1, 8, 0}, {NULL, 0, 0, 0}};

/* release_payment */
static const struct field FIELDS_68_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_68[] = {{FIELDS_68_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* cancel_payment */
static const struct field FIELDS_69_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_69[] = {{FIELDS_69_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* quarantine */
static const struct field FIELDS_70_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct field FIELDS_70_1[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 1},
};
static const struct schema SCHEMAS_70[] = {{FIELDS_70_0, 1, 4, 0}, {FIELDS_70_1, 4, 5, 1}, {NULL, 0, 0, 0}};

/* set_payment_policy */
static const struct field FIELDS_71_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 3, 3},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_71[] = {{FIELDS_71_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* agree_link */
static const struct field FIELDS_72_0[] = {
    {FIELD_BYTES, 0, 4, 4},
    {FIELD_BYTES, 0, 4, 4},
    {FIELD_BYTES, 0, 12, 12},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_72[] = {{FIELDS_72_0, 1, 5, 0}, {NULL, 0, 0, 0}};

/* end_link */
static const struct field FIELDS_73_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 4, 4},
    {FIELD_BYTES, 0, 4, 4},
    {FIELD_BYTES, 0, 12, 12},
};
static const struct schema SCHEMAS_73[] = {{FIELDS_73_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* cross */
static const struct field FIELDS_74_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 4, 4},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
};
static const struct schema SCHEMAS_74[] = {{FIELDS_74_0, 1, 5, 0}, {NULL, 0, 0, 0}};

/* reconcile */
static const struct field FIELDS_75_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_75[] = {{FIELDS_75_0, 1, 4, 0}, {NULL, 0, 0, 0}};

/* order */
static const struct field FIELDS_80_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 4},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_LIST, 1, 0, 5},
        {FIELD_NUMBER, 0, 0, 4},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct field FIELDS_80_1[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 4},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_LIST, 1, 0, 5},
        {FIELD_NUMBER, 0, 0, 4},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_LIST, 1, 0, 256},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_80[] = {{FIELDS_80_0, 1, 15, 0}, {FIELDS_80_1, 5, 16, 1}, {NULL, 0, 0, 0}};

/* appeal */
static const struct field FIELDS_81_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_81[] = {{FIELDS_81_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* open_escrow */
static const struct field FIELDS_82_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_ASCENDING_LIST, 1, 0, 16},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_82[] = {{FIELDS_82_0, 1, 11, 0}, {NULL, 0, 0, 0}};

/* fulfil_escrow */
static const struct field FIELDS_83_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_ASCENDING_LIST, 1, 0, 16},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 0, 256},
};
static const struct schema SCHEMAS_83[] = {{FIELDS_83_0, 1, 3, 0}, {NULL, 0, 0, 0}};

/* return_escrow */
static const struct field FIELDS_84_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_84[] = {{FIELDS_84_0, 1, 2, 0}, {NULL, 0, 0, 0}};

/* announce_action */
static const struct field FIELDS_85_0[] = {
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
static const struct field FIELDS_85_1[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 5},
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
static const struct schema SCHEMAS_85[] = {{FIELDS_85_0, 4, 15, 0}, {FIELDS_85_1, 5, 15, 0}, {NULL, 0, 0, 0}};

/* withdraw_action */
static const struct field FIELDS_86_0[] = {
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_86[] = {{FIELDS_86_0, 4, 1, 0}, {NULL, 0, 0, 0}};

/* fund_action */
static const struct field FIELDS_87_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_87[] = {{FIELDS_87_0, 4, 3, 0}, {NULL, 0, 0, 0}};

/* agree_contract */
static const struct field FIELDS_88_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 1, 4096},
    {FIELD_LIST, 1, 0, 4},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 10000},
};
static const struct schema SCHEMAS_88[] = {{FIELDS_88_0, 4, 6, 0}, {NULL, 0, 0, 0}};

/* secure_contract */
static const struct field FIELDS_89_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_89[] = {{FIELDS_89_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* release_collateral */
static const struct field FIELDS_90_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_90[] = {{FIELDS_90_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* exercise_contract */
static const struct field FIELDS_91_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_91[] = {{FIELDS_91_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* end_contract */
static const struct field FIELDS_92_0[] = {
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_92[] = {{FIELDS_92_0, 4, 1, 0}, {NULL, 0, 0, 0}};

/* publish_value */
static const struct field FIELDS_93_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 64},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_TEXT, 0, 1, 44},
};
static const struct schema SCHEMAS_93[] = {{FIELDS_93_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* service_bond */
static const struct field FIELDS_94_0[] = {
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
static const struct schema SCHEMAS_94[] = {{FIELDS_94_0, 4, 8, 0}, {NULL, 0, 0, 0}};

/* agree_margin */
static const struct field FIELDS_95_0[] = {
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
static const struct schema SCHEMAS_95[] = {{FIELDS_95_0, 4, 6, 0}, {NULL, 0, 0, 0}};

/* set_netting */
static const struct field FIELDS_96_0[] = {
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
static const struct schema SCHEMAS_96[] = {{FIELDS_96_0, 4, 9, 0}, {NULL, 0, 0, 0}};

/* join_market */
static const struct field FIELDS_97_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 4294967295u},
};
static const struct schema SCHEMAS_97[] = {{FIELDS_97_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* post_cover */
static const struct field FIELDS_98_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_98[] = {{FIELDS_98_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* withdraw_cover */
static const struct field FIELDS_99_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_99[] = {{FIELDS_99_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* close_cycle */
static const struct field FIELDS_100_0[] = {
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 1, 4294967295u},
};
static const struct schema SCHEMAS_100[] = {{FIELDS_100_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* declare_default */
static const struct field FIELDS_101_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
};
static const struct schema SCHEMAS_101[] = {{FIELDS_101_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* leave_market */
static const struct field FIELDS_102_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
};
static const struct schema SCHEMAS_102[] = {{FIELDS_102_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* agree_repo_terms */
static const struct field FIELDS_104_0[] = {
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
static const struct schema SCHEMAS_104[] = {{FIELDS_104_0, 4, 11, 0}, {NULL, 0, 0, 0}};

/* open_repo */
static const struct field FIELDS_105_0[] = {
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
static const struct schema SCHEMAS_105[] = {{FIELDS_105_0, 4, 13, 0}, {NULL, 0, 0, 0}};

/* move_repo_margin */
static const struct field FIELDS_106_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_106[] = {{FIELDS_106_0, 4, 6, 0}, {NULL, 0, 0, 0}};

/* reprice_repo */
static const struct field FIELDS_107_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 1},
};
static const struct schema SCHEMAS_107[] = {{FIELDS_107_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* substitute_repo */
static const struct field FIELDS_108_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_108[] = {{FIELDS_108_0, 4, 3, 0}, {NULL, 0, 0, 0}};

/* change_repo_rate */
static const struct field FIELDS_109_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
};
static const struct schema SCHEMAS_109[] = {{FIELDS_109_0, 4, 3, 0}, {NULL, 0, 0, 0}};

/* roll_repo */
static const struct field FIELDS_110_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 4294967295u},
};
static const struct schema SCHEMAS_110[] = {{FIELDS_110_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* end_repo */
static const struct field FIELDS_111_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_111[] = {{FIELDS_111_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* deliver_repo_part */
static const struct field FIELDS_112_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_112[] = {{FIELDS_112_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* pair_off_repos */
static const struct field FIELDS_113_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_113[] = {{FIELDS_113_0, 4, 2, 0}, {NULL, 0, 0, 0}};

/* novate_repo */
static const struct field FIELDS_114_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct field FIELDS_114_1[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_LIST, 10, 0, 1},
        {FIELD_RECORD, 0, 0, 9},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_NUMBER, 0, 0, 20000000000u},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_NUMBER, 0, 0, 20000000000u},
};
static const struct schema SCHEMAS_114[] = {{FIELDS_114_0, 4, 2, 0}, {FIELDS_114_1, 5, 3, 1}, {NULL, 0, 0, 0}};

/* close_out_repos */
static const struct field FIELDS_115_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_ASCENDING_LIST, 3, 0, 32},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_TEXT, 0, 1, 44},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_115[] = {{FIELDS_115_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* set_limit */
static const struct field FIELDS_116_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_116[] = {{FIELDS_116_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* end_limit */
static const struct field FIELDS_117_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_BYTES, 0, 16, 16},
};
static const struct schema SCHEMAS_117[] = {{FIELDS_117_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* commit_units */
static const struct field FIELDS_118_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_TEXT, 0, 0, 16},
};
static const struct schema SCHEMAS_118[] = {{FIELDS_118_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* reserve_units */
static const struct field FIELDS_119_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_TEXT, 0, 0, 16},
};
static const struct schema SCHEMAS_119[] = {{FIELDS_119_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* release_units */
static const struct field FIELDS_120_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_120[] = {{FIELDS_120_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* set_fail_rules */
static const struct field FIELDS_123_0[] = {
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
static const struct schema SCHEMAS_123[] = {{FIELDS_123_0, 4, 10, 0}, {NULL, 0, 0, 0}};

/* authorise_penalties */
static const struct field FIELDS_124_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_124[] = {{FIELDS_124_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* allow_partial */
static const struct field FIELDS_125_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_125[] = {{FIELDS_125_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* settle_part */
static const struct field FIELDS_126_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_126[] = {{FIELDS_126_0, 4, 4, 0}, {NULL, 0, 0, 0}};

/* allocate_block */
static const struct field FIELDS_127_0[] = {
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
static const struct schema SCHEMAS_127[] = {{FIELDS_127_0, 4, 5, 0}, {NULL, 0, 0, 0}};

/* retry_task */
static const struct field FIELDS_128_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 41, 41},
};
static const struct schema SCHEMAS_128[] = {{FIELDS_128_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* cancel_task */
static const struct field FIELDS_129_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 41, 41},
};
static const struct schema SCHEMAS_129[] = {{FIELDS_129_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* pay_obligation */
static const struct field FIELDS_132_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_132[] = {{FIELDS_132_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* set_off_obligations */
static const struct field FIELDS_133_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_133[] = {{FIELDS_133_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* write_off_obligation */
static const struct field FIELDS_134_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_134[] = {{FIELDS_134_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* open_channel */
static const struct field FIELDS_140_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_ASCENDING_LIST, 1, 0, 32},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_ASCENDING_LIST, 1, 0, 32},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_140[] = {{FIELDS_140_0, 6, 4, 0}, {NULL, 0, 0, 0}};

/* append_entry */
static const struct field FIELDS_141_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_BYTES, 0, 0, 32768},
    {FIELD_BYTES, 0, 0, 64},
};
static const struct schema SCHEMAS_141[] = {{FIELDS_141_0, 6, 5, 0}, {NULL, 0, 0, 0}};

/* close_channel */
static const struct field FIELDS_142_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 48},
};
static const struct schema SCHEMAS_142[] = {{FIELDS_142_0, 6, 2, 0}, {NULL, 0, 0, 0}};

/* set_book */
static const struct field FIELDS_161_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 1000000},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_TEXT, 0, 0, 16},
    {FIELD_ASCENDING_LIST, 3, 0, 16},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_NUMBER, 0, 0, 1439},
            {FIELD_NUMBER, 0, 0, 5},
};
static const struct schema SCHEMAS_161[] = {{FIELDS_161_0, 5, 14, 0}, {NULL, 0, 0, 0}};

/* set_book_phase */
static const struct field FIELDS_162_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 5},
};
static const struct schema SCHEMAS_162[] = {{FIELDS_162_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* halt_book */
static const struct field FIELDS_163_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_TEXT, 0, 0, 64},
};
static const struct schema SCHEMAS_163[] = {{FIELDS_163_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* admit_trader */
static const struct field FIELDS_164_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_164[] = {{FIELDS_164_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* enter_trading_order */
static const struct field FIELDS_165_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_TEXT, 0, 0, 64},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_165[] = {{FIELDS_165_0, 5, 12, 0}, {NULL, 0, 0, 0}};

/* cancel_trading_order */
static const struct field FIELDS_166_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_166[] = {{FIELDS_166_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* announce_reorganisation */
static const struct field FIELDS_167_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 7},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_LIST, 6, 1, 8},
        {FIELD_RECORD, 0, 0, 5},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_NUMBER, 0, 1, 1000000000000u},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_NUMBER, 0, 1, 3},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_TEXT, 0, 0, 16},
};
static const struct schema SCHEMAS_167[] = {{FIELDS_167_0, 5, 12, 0}, {NULL, 0, 0, 0}};

/* elect */
static const struct field FIELDS_168_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 3},
};
static const struct schema SCHEMAS_168[] = {{FIELDS_168_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* post_indication */
static const struct field FIELDS_170_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_170[] = {{FIELDS_170_0, 5, 8, 0}, {NULL, 0, 0, 0}};

/* request_quotes */
static const struct field FIELDS_171_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 1, 0, 32},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_171[] = {{FIELDS_171_0, 5, 8, 0}, {NULL, 0, 0, 0}};

/* send_quote */
static const struct field FIELDS_172_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 1},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_172[] = {{FIELDS_172_0, 5, 10, 0}, {NULL, 0, 0, 0}};

/* accept_quote */
static const struct field FIELDS_173_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_173[] = {{FIELDS_173_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* decline_posting */
static const struct field FIELDS_174_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_174[] = {{FIELDS_174_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* withdraw_posting */
static const struct field FIELDS_175_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_175[] = {{FIELDS_175_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* open_offering */
static const struct field FIELDS_178_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_TEXT, 0, 1, 64},
    {FIELD_NUMBER, 0, 0, 5},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_ASCENDING_LIST, 1, 0, 8},
        {FIELD_TEXT, 0, 1, 16},
    {FIELD_ASCENDING_LIST, 1, 0, 32},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 100},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 0, 366},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_178[] = {{FIELDS_178_0, 5, 24, 0}, {NULL, 0, 0, 0}};

/* open_campaign */
static const struct field FIELDS_179_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_TEXT, 0, 1, 64},
    {FIELD_NUMBER, 0, 0, 99},
    {FIELD_LIST, 4, 1, 16},
        {FIELD_RECORD, 0, 0, 3},
            {FIELD_TEXT, 0, 1, 64},
            {FIELD_NUMBER, 0, 1, 100},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 90},
    {FIELD_NUMBER, 0, 1, 100},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_ASCENDING_LIST, 1, 0, 8},
        {FIELD_TEXT, 0, 1, 16},
    {FIELD_ASCENDING_LIST, 1, 0, 32},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 1, 100},
};
static const struct schema SCHEMAS_179[] = {{FIELDS_179_0, 5, 21, 0}, {NULL, 0, 0, 0}};

/* subscribe */
static const struct field FIELDS_180_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_180[] = {{FIELDS_180_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* bid_rate */
static const struct field FIELDS_181_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_181[] = {{FIELDS_181_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* withdraw_subscription */
static const struct field FIELDS_182_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_182[] = {{FIELDS_182_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* cancel_offering */
static const struct field FIELDS_183_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_183[] = {{FIELDS_183_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* reveal_secret */
static const struct field FIELDS_184_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_184[] = {{FIELDS_184_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* report_milestone */
static const struct field FIELDS_185_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 1, 16},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_185[] = {{FIELDS_185_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* vote_in_campaign */
static const struct field FIELDS_186_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_186[] = {{FIELDS_186_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* leave_campaign */
static const struct field FIELDS_187_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_187[] = {{FIELDS_187_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* restrict_transfers */
static const struct field FIELDS_190_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_ASCENDING_LIST, 1, 0, 128},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_ASCENDING_LIST, 1, 0, 12},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 12},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_NUMBER, 0, 1, 90},
    {FIELD_NUMBER, 0, 1, 90},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 20000000000u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 1, 0, 12},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_190[] = {{FIELDS_190_0, 5, 19, 0}, {NULL, 0, 0, 0}};

/* lift_restrictions */
static const struct field FIELDS_191_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 1, 0, 12},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_191[] = {{FIELDS_191_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* offer_sale */
static const struct field FIELDS_192_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_192[] = {{FIELDS_192_0, 5, 7, 0}, {NULL, 0, 0, 0}};

/* accept_sale */
static const struct field FIELDS_193_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_193[] = {{FIELDS_193_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* approve_sale */
static const struct field FIELDS_194_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_194[] = {{FIELDS_194_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* cancel_sale */
static const struct field FIELDS_195_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_195[] = {{FIELDS_195_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* exercise_first_refusal */
static const struct field FIELDS_196_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_196[] = {{FIELDS_196_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* tag_along */
static const struct field FIELDS_197_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_197[] = {{FIELDS_197_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* propose_drag */
static const struct field FIELDS_198_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_198[] = {{FIELDS_198_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* consent_to_drag */
static const struct field FIELDS_199_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_199[] = {{FIELDS_199_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* set_share_class */
static const struct field FIELDS_200_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 100},
    {FIELD_TEXT, 0, 1, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 1, 18446744073709551615u},
    {FIELD_NUMBER, 0, 1, 18446744073709551615u},
    {FIELD_TEXT, 0, 1, 24},
    {FIELD_TEXT, 0, 1, 24},
};
static const struct schema SCHEMAS_200[] = {{FIELDS_200_0, 5, 10, 0}, {NULL, 0, 0, 0}};

/* set_option_pool */
static const struct field FIELDS_201_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 100},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_201[] = {{FIELDS_201_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* grant_options */
static const struct field FIELDS_202_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_TEXT, 0, 0, 100},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 1200},
    {FIELD_NUMBER, 0, 0, 1200},
    {FIELD_NUMBER, 0, 1, 1200},
    {FIELD_NUMBER, 0, 0, 6},
    {FIELD_LIST, 14, 0, 128},
        {FIELD_RECORD, 0, 0, 12},
            {FIELD_TEXT, 0, 1, 64},
            {FIELD_NUMBER, 0, 0, 4},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_NUMBER, 0, 1, 4294967295u},
            {FIELD_SWITCH, 0, 0, 0},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_TEXT, 0, 0, 64},
            {FIELD_NUMBER, 0, 0, 36600},
            {FIELD_NUMBER, 0, 1, 1500},
            {FIELD_NUMBER, 0, 0, 31},
            {FIELD_LIST, 1, 0, 16},
                {FIELD_TEXT, 0, 1, 64},
};
static const struct field FIELDS_202_1[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_TEXT, 0, 0, 100},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 1200},
    {FIELD_NUMBER, 0, 0, 1200},
    {FIELD_NUMBER, 0, 1, 1200},
    {FIELD_NUMBER, 0, 0, 6},
    {FIELD_LIST, 14, 0, 128},
        {FIELD_RECORD, 0, 0, 12},
            {FIELD_TEXT, 0, 1, 64},
            {FIELD_NUMBER, 0, 0, 4},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_NUMBER, 0, 1, 4294967295u},
            {FIELD_SWITCH, 0, 0, 0},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_TEXT, 0, 0, 64},
            {FIELD_NUMBER, 0, 0, 36600},
            {FIELD_NUMBER, 0, 1, 1500},
            {FIELD_NUMBER, 0, 0, 31},
            {FIELD_LIST, 1, 0, 16},
                {FIELD_TEXT, 0, 1, 64},
    {FIELD_ASCENDING_LIST, 4, 0, 8},
        {FIELD_RECORD, 0, 0, 3},
            {FIELD_NUMBER, 0, 0, 7},
            {FIELD_NUMBER, 0, 0, 36600},
            {FIELD_NUMBER, 0, 0, 2},
};
static const struct schema SCHEMAS_202[] = {{FIELDS_202_0, 5, 15, 0}, {FIELDS_202_1, 6, 16, 1}, {NULL, 0, 0, 0}};

/* record_vesting */
static const struct field FIELDS_203_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_TEXT, 0, 0, 64},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_203[] = {{FIELDS_203_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* exercise_options */
static const struct field FIELDS_204_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
};
static const struct schema SCHEMAS_204[] = {{FIELDS_204_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* cancel_options */
static const struct field FIELDS_205_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_TEXT, 0, 0, 100},
};
static const struct schema SCHEMAS_205[] = {{FIELDS_205_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* import_history */
static const struct field FIELDS_206_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_LIST, 3, 1, 32},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_BYTES, 0, 1, 16384},
};
static const struct schema SCHEMAS_206[] = {{FIELDS_206_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* issue_imported */
static const struct field FIELDS_207_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_LIST, 3, 0, 32},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_207[] = {{FIELDS_207_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* record_leaver */
static const struct field FIELDS_208_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_NUMBER, 0, 0, 7},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_208[] = {{FIELDS_208_0, 6, 5, 0}, {NULL, 0, 0, 0}};

/* add_record */
static const struct field FIELDS_209_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_NUMBER, 0, 0, 4},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_TEXT, 0, 0, 48},
    {FIELD_TEXT, 0, 0, 48},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_TEXT, 0, 0, 1000},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 1200},
    {FIELD_NUMBER, 0, 0, 1200},
    {FIELD_NUMBER, 0, 1, 1200},
    {FIELD_NUMBER, 0, 0, 6},
    {FIELD_LIST, 14, 0, 128},
        {FIELD_RECORD, 0, 0, 12},
            {FIELD_TEXT, 0, 1, 64},
            {FIELD_NUMBER, 0, 0, 4},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_NUMBER, 0, 1, 4294967295u},
            {FIELD_SWITCH, 0, 0, 0},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_NUMBER, 0, 0, 4294967295u},
            {FIELD_TEXT, 0, 0, 64},
            {FIELD_NUMBER, 0, 0, 36600},
            {FIELD_NUMBER, 0, 1, 1500},
            {FIELD_NUMBER, 0, 0, 31},
            {FIELD_LIST, 1, 0, 16},
                {FIELD_TEXT, 0, 1, 64},
    {FIELD_TEXT, 0, 0, 12000},
};
static const struct schema SCHEMAS_209[] = {{FIELDS_209_0, 6, 17, 0}, {NULL, 0, 0, 0}};

/* vest_record */
static const struct field FIELDS_210_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_TEXT, 0, 0, 64},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_SWITCH, 0, 0, 0},
};
static const struct schema SCHEMAS_210[] = {{FIELDS_210_0, 6, 7, 0}, {NULL, 0, 0, 0}};

/* end_record */
static const struct field FIELDS_211_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 1, 48},
    {FIELD_NUMBER, 0, 0, 3},
    {FIELD_LIST, 1, 0, 32},
        {FIELD_TEXT, 0, 1, 48},
    {FIELD_TEXT, 0, 0, 48},
    {FIELD_TEXT, 0, 0, 100},
    {FIELD_TEXT, 0, 0, 100},
};
static const struct schema SCHEMAS_211[] = {{FIELDS_211_0, 6, 7, 0}, {NULL, 0, 0, 0}};

/* call_vote */
static const struct field FIELDS_212_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 256},
    {FIELD_LIST, 1, 1, 8},
        {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 4294967295u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_LIST, 1, 0, 8},
        {FIELD_NUMBER, 0, 1, 1000000},
    {FIELD_SWITCH, 0, 0, 0},
    {FIELD_TEXT, 0, 1, 32},
    {FIELD_TEXT, 0, 1, 32},
    {FIELD_NUMBER, 0, 0, 2},
    {FIELD_LIST, 1, 0, 32},
        {FIELD_TEXT, 0, 1, 64},
    {FIELD_NUMBER, 0, 0, 32},
    {FIELD_TEXT, 0, 0, 16},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_212[] = {{FIELDS_212_0, 5, 15, 0}, {NULL, 0, 0, 0}};

/* withdraw_vote */
static const struct field FIELDS_213_0[] = {
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_213[] = {{FIELDS_213_0, 5, 1, 0}, {NULL, 0, 0, 0}};

/* cast_ballot */
static const struct field FIELDS_214_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_LIST, 1, 0, 33},
        {FIELD_TEXT, 0, 1, 64},
    {FIELD_LIST, 1, 0, 33},
        {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_214[] = {{FIELDS_214_0, 5, 7, 0}, {NULL, 0, 0, 0}};

/* appoint_proxy */
static const struct field FIELDS_215_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_215[] = {{FIELDS_215_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* deploy_program */
static const struct field FIELDS_217_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_TEXT, 0, 1, 64},
    {FIELD_BYTES, 0, 1, 49152},
    {FIELD_NUMBER, 0, 1, 3000000},
    {FIELD_LIST, 3, 0, 8},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 262144},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_TEXT, 0, 0, 64},
};
static const struct schema SCHEMAS_217[] = {{FIELDS_217_0, 5, 10, 0}, {NULL, 0, 0, 0}};

/* call_program */
static const struct field FIELDS_218_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 0, 16384},
    {FIELD_NUMBER, 0, 1, 3000000},
    {FIELD_LIST, 3, 0, 8},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_218[] = {{FIELDS_218_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* publish_program_file */
static const struct field FIELDS_219_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 1, 61440},
};
static const struct schema SCHEMAS_219[] = {{FIELDS_219_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* wake_program */
static const struct field FIELDS_220_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 1000000, 3000000},
};
static const struct schema SCHEMAS_220[] = {{FIELDS_220_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* grow_program */
static const struct field FIELDS_221_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 262144},
};
static const struct schema SCHEMAS_221[] = {{FIELDS_221_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* sweep_program */
static const struct field FIELDS_222_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_222[] = {{FIELDS_222_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* earmark */
static const struct field FIELDS_225_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_LIST, 5, 1, 16},
        {FIELD_RECORD, 0, 0, 4},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 3, 1, 7},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 0, 16},
    {FIELD_ASCENDING_LIST, 1, 0, 8},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_225[] = {{FIELDS_225_0, 5, 8, 0}, {NULL, 0, 0, 0}};

/* refuse_trade */
static const struct field FIELDS_226_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_ASCENDING_LIST, 3, 2, 8},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 16},
    {FIELD_LIST, 5, 0, 16},
        {FIELD_RECORD, 0, 0, 4},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 16, 16},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_TEXT, 0, 0, 16},
    {FIELD_ASCENDING_LIST, 1, 0, 8},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_LIST, 1, 0, 128},
        {FIELD_BYTES, 0, 1, 1024},
    {FIELD_BYTES, 0, 0, 24576},
    {FIELD_BYTES, 0, 0, 24576},
};
static const struct schema SCHEMAS_226[] = {{FIELDS_226_0, 5, 12, 0}, {NULL, 0, 0, 0}};

/* relay_votes */
static const struct field FIELDS_227_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_LIST, 1, 1, 128},
        {FIELD_BYTES, 0, 1, 1024},
    {FIELD_BYTES, 0, 0, 24576},
    {FIELD_BYTES, 0, 0, 192},
    {FIELD_LIST, 4, 0, 256},
        {FIELD_RECORD, 0, 0, 3},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_NUMBER, 0, 0, 2},
            {FIELD_BYTES, 0, 0, 5440},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 0, 5440},
};
static const struct schema SCHEMAS_227[] = {{FIELDS_227_0, 5, 7, 0}, {NULL, 0, 0, 0}};

/* relay_validators */
static const struct field FIELDS_228_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 0, 24576},
    {FIELD_LIST, 1, 1, 128},
        {FIELD_BYTES, 0, 1, 1024},
    {FIELD_BYTES, 0, 0, 24576},
};
static const struct schema SCHEMAS_228[] = {{FIELDS_228_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* report_fork */
static const struct field FIELDS_229_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_LIST, 1, 1, 128},
        {FIELD_BYTES, 0, 1, 1024},
    {FIELD_BYTES, 0, 0, 24576},
    {FIELD_LIST, 1, 0, 128},
        {FIELD_BYTES, 0, 1, 1024},
    {FIELD_BYTES, 0, 0, 24576},
};
static const struct schema SCHEMAS_229[] = {{FIELDS_229_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* checkpoint_link */
static const struct field FIELDS_230_0[] = {
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_230[] = {{FIELDS_230_0, 5, 1, 0}, {NULL, 0, 0, 0}};

/* open_rscoin_period */
static const struct field FIELDS_235_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_LIST, 4, 4, 32},
        {FIELD_RECORD, 0, 0, 3},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_TEXT, 0, 1, 253},
            {FIELD_NUMBER, 0, 1, 65535},
    {FIELD_LIST, 3, 1, 8},
        {FIELD_RECORD, 0, 0, 2},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_235[] = {{FIELDS_235_0, 5, 8, 0}, {NULL, 0, 0, 0}};

/* issue_rscoin */
static const struct field FIELDS_236_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_236[] = {{FIELDS_236_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* redeem_rscoin */
static const struct field FIELDS_237_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 33, 33},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_LIST, 1, 0, 40},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_237[] = {{FIELDS_237_0, 5, 7, 0}, {NULL, 0, 0, 0}};

/* expel_mintette */
static const struct field FIELDS_238_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_RECORD, 0, 0, 4},
        {FIELD_RECORD, 0, 0, 6},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_BYTES, 0, 64, 64},
        {FIELD_BYTES, 0, 1, 128},
        {FIELD_NUMBER, 0, 0, 18446744073709551615u},
        {FIELD_LIST, 1, 0, 40},
            {FIELD_BYTES, 0, 32, 32},
    {FIELD_RECORD, 0, 0, 4},
        {FIELD_RECORD, 0, 0, 6},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_BYTES, 0, 32, 32},
            {FIELD_NUMBER, 0, 0, 18446744073709551615u},
            {FIELD_BYTES, 0, 64, 64},
        {FIELD_BYTES, 0, 1, 128},
        {FIELD_NUMBER, 0, 0, 18446744073709551615u},
        {FIELD_LIST, 1, 0, 40},
            {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_238[] = {{FIELDS_238_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* end_rscoin */
static const struct field FIELDS_239_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
};
static const struct schema SCHEMAS_239[] = {{FIELDS_239_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* open_pool */
static const struct field FIELDS_241_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_RECORD, 0, 0, 3},
        {FIELD_BYTES, 0, 32, 32},
        {FIELD_BYTES, 0, 64, 64},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_RECORD, 0, 0, 3},
        {FIELD_BYTES, 0, 32, 32},
        {FIELD_BYTES, 0, 64, 64},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_241[] = {{FIELDS_241_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* replace_pool_key */
static const struct field FIELDS_242_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_RECORD, 0, 0, 3},
        {FIELD_BYTES, 0, 32, 32},
        {FIELD_BYTES, 0, 64, 64},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_TEXT, 0, 0, 255},
};
static const struct schema SCHEMAS_242[] = {{FIELDS_242_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* enter_pool */
static const struct field FIELDS_243_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_RECORD, 0, 0, 7},
        {FIELD_BYTES, 0, 32, 32},
        {FIELD_BYTES, 0, 32, 32},
        {FIELD_ASCENDING_LIST, 4, 0, 4},
            {FIELD_RECORD, 0, 0, 3},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 32, 32},
        {FIELD_LIST, 6, 2, 2},
            {FIELD_RECORD, 0, 0, 5},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 96, 96},
                {FIELD_BYTES, 0, 96, 96},
                {FIELD_BYTES, 0, 745, 745},
        {FIELD_BYTES, 0, 736, 736},
        {FIELD_LIST, 1, 2, 2},
            {FIELD_BYTES, 0, 160, 160},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_243[] = {{FIELDS_243_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* transfer_notes */
static const struct field FIELDS_244_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_RECORD, 0, 0, 7},
        {FIELD_BYTES, 0, 32, 32},
        {FIELD_BYTES, 0, 32, 32},
        {FIELD_ASCENDING_LIST, 4, 0, 4},
            {FIELD_RECORD, 0, 0, 3},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 32, 32},
        {FIELD_LIST, 6, 2, 2},
            {FIELD_RECORD, 0, 0, 5},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 96, 96},
                {FIELD_BYTES, 0, 96, 96},
                {FIELD_BYTES, 0, 745, 745},
        {FIELD_BYTES, 0, 736, 736},
        {FIELD_LIST, 1, 2, 2},
            {FIELD_BYTES, 0, 160, 160},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_244[] = {{FIELDS_244_0, 5, 3, 0}, {NULL, 0, 0, 0}};

/* leave_pool */
static const struct field FIELDS_245_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_RECORD, 0, 0, 7},
        {FIELD_BYTES, 0, 32, 32},
        {FIELD_BYTES, 0, 32, 32},
        {FIELD_ASCENDING_LIST, 4, 0, 4},
            {FIELD_RECORD, 0, 0, 3},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 32, 32},
        {FIELD_LIST, 6, 2, 2},
            {FIELD_RECORD, 0, 0, 5},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 32, 32},
                {FIELD_BYTES, 0, 96, 96},
                {FIELD_BYTES, 0, 96, 96},
                {FIELD_BYTES, 0, 745, 745},
        {FIELD_BYTES, 0, 736, 736},
        {FIELD_LIST, 1, 2, 2},
            {FIELD_BYTES, 0, 160, 160},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_245[] = {{FIELDS_245_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* withdraw_note */
static const struct field FIELDS_246_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_246[] = {{FIELDS_246_0, 5, 7, 0}, {NULL, 0, 0, 0}};

/* freeze_notes */
static const struct field FIELDS_247_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_ASCENDING_LIST, 1, 1, 64},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
};
static const struct schema SCHEMAS_247[] = {{FIELDS_247_0, 5, 7, 0}, {NULL, 0, 0, 0}};

/* release_notes */
static const struct field FIELDS_248_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_ASCENDING_LIST, 1, 1, 64},
        {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_248[] = {{FIELDS_248_0, 5, 5, 0}, {NULL, 0, 0, 0}};

/* seize_note */
static const struct field FIELDS_249_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 96, 96},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
    {FIELD_BYTES_OR_NOTHING, 0, 0, 32},
};
static const struct schema SCHEMAS_249[] = {{FIELDS_249_0, 5, 11, 0}, {NULL, 0, 0, 0}};

/* pay_pool_income */
static const struct field FIELDS_250_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_250[] = {{FIELDS_250_0, 5, 6, 0}, {NULL, 0, 0, 0}};

/* redeem_notes */
static const struct field FIELDS_251_0[] = {
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_ASCENDING_LIST, 1, 1, 64},
        {FIELD_BYTES, 0, 32, 32},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_251[] = {{FIELDS_251_0, 5, 4, 0}, {NULL, 0, 0, 0}};

/* close_pool */
static const struct field FIELDS_252_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
};
static const struct schema SCHEMAS_252[] = {{FIELDS_252_0, 5, 2, 0}, {NULL, 0, 0, 0}};

/* stop_market */
static const struct field FIELDS_253_0[] = {
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 32, 32},
    {FIELD_BYTES, 0, 16, 16},
    {FIELD_NUMBER, 0, 0, 18446744073709551615u},
    {FIELD_BYTES, 0, 32, 32},
};
static const struct schema SCHEMAS_253[] = {{FIELDS_253_0, 5, 5, 0}, {NULL, 0, 0, 0}};

static const struct schema *const SCHEMAS[] = {
    [1] = SCHEMAS_1,
    [2] = SCHEMAS_2,
    [3] = SCHEMAS_3,
    [4] = SCHEMAS_4,
    [5] = SCHEMAS_5,
    [6] = SCHEMAS_6,
    [7] = SCHEMAS_7,
    [8] = SCHEMAS_8,
    [9] = SCHEMAS_9,
    [10] = SCHEMAS_10,
    [11] = SCHEMAS_11,
    [12] = SCHEMAS_12,
    [13] = SCHEMAS_13,
    [14] = SCHEMAS_14,
    [15] = SCHEMAS_15,
    [18] = SCHEMAS_18,
    [20] = SCHEMAS_20,
    [21] = SCHEMAS_21,
    [22] = SCHEMAS_22,
    [23] = SCHEMAS_23,
    [24] = SCHEMAS_24,
    [25] = SCHEMAS_25,
    [26] = SCHEMAS_26,
    [27] = SCHEMAS_27,
    [28] = SCHEMAS_28,
    [29] = SCHEMAS_29,
    [32] = SCHEMAS_32,
    [33] = SCHEMAS_33,
    [34] = SCHEMAS_34,
    [35] = SCHEMAS_35,
    [36] = SCHEMAS_36,
    [37] = SCHEMAS_37,
    [38] = SCHEMAS_38,
    [39] = SCHEMAS_39,
    [40] = SCHEMAS_40,
    [41] = SCHEMAS_41,
    [42] = SCHEMAS_42,
    [43] = SCHEMAS_43,
    [44] = SCHEMAS_44,
    [45] = SCHEMAS_45,
    [46] = SCHEMAS_46,
    [47] = SCHEMAS_47,
    [48] = SCHEMAS_48,
    [50] = SCHEMAS_50,
    [51] = SCHEMAS_51,
    [52] = SCHEMAS_52,
    [53] = SCHEMAS_53,
    [54] = SCHEMAS_54,
    [55] = SCHEMAS_55,
    [56] = SCHEMAS_56,
    [57] = SCHEMAS_57,
    [58] = SCHEMAS_58,
    [59] = SCHEMAS_59,
    [60] = SCHEMAS_60,
    [61] = SCHEMAS_61,
    [62] = SCHEMAS_62,
    [63] = SCHEMAS_63,
    [65] = SCHEMAS_65,
    [66] = SCHEMAS_66,
    [67] = SCHEMAS_67,
    [68] = SCHEMAS_68,
    [69] = SCHEMAS_69,
    [70] = SCHEMAS_70,
    [71] = SCHEMAS_71,
    [72] = SCHEMAS_72,
    [73] = SCHEMAS_73,
    [74] = SCHEMAS_74,
    [75] = SCHEMAS_75,
    [80] = SCHEMAS_80,
    [81] = SCHEMAS_81,
    [82] = SCHEMAS_82,
    [83] = SCHEMAS_83,
    [84] = SCHEMAS_84,
    [85] = SCHEMAS_85,
    [86] = SCHEMAS_86,
    [87] = SCHEMAS_87,
    [88] = SCHEMAS_88,
    [89] = SCHEMAS_89,
    [90] = SCHEMAS_90,
    [91] = SCHEMAS_91,
    [92] = SCHEMAS_92,
    [93] = SCHEMAS_93,
    [94] = SCHEMAS_94,
    [95] = SCHEMAS_95,
    [96] = SCHEMAS_96,
    [97] = SCHEMAS_97,
    [98] = SCHEMAS_98,
    [99] = SCHEMAS_99,
    [100] = SCHEMAS_100,
    [101] = SCHEMAS_101,
    [102] = SCHEMAS_102,
    [104] = SCHEMAS_104,
    [105] = SCHEMAS_105,
    [106] = SCHEMAS_106,
    [107] = SCHEMAS_107,
    [108] = SCHEMAS_108,
    [109] = SCHEMAS_109,
    [110] = SCHEMAS_110,
    [111] = SCHEMAS_111,
    [112] = SCHEMAS_112,
    [113] = SCHEMAS_113,
    [114] = SCHEMAS_114,
    [115] = SCHEMAS_115,
    [116] = SCHEMAS_116,
    [117] = SCHEMAS_117,
    [118] = SCHEMAS_118,
    [119] = SCHEMAS_119,
    [120] = SCHEMAS_120,
    [123] = SCHEMAS_123,
    [124] = SCHEMAS_124,
    [125] = SCHEMAS_125,
    [126] = SCHEMAS_126,
    [127] = SCHEMAS_127,
    [128] = SCHEMAS_128,
    [129] = SCHEMAS_129,
    [132] = SCHEMAS_132,
    [133] = SCHEMAS_133,
    [134] = SCHEMAS_134,
    [140] = SCHEMAS_140,
    [141] = SCHEMAS_141,
    [142] = SCHEMAS_142,
    [161] = SCHEMAS_161,
    [162] = SCHEMAS_162,
    [163] = SCHEMAS_163,
    [164] = SCHEMAS_164,
    [165] = SCHEMAS_165,
    [166] = SCHEMAS_166,
    [167] = SCHEMAS_167,
    [168] = SCHEMAS_168,
    [170] = SCHEMAS_170,
    [171] = SCHEMAS_171,
    [172] = SCHEMAS_172,
    [173] = SCHEMAS_173,
    [174] = SCHEMAS_174,
    [175] = SCHEMAS_175,
    [178] = SCHEMAS_178,
    [179] = SCHEMAS_179,
    [180] = SCHEMAS_180,
    [181] = SCHEMAS_181,
    [182] = SCHEMAS_182,
    [183] = SCHEMAS_183,
    [184] = SCHEMAS_184,
    [185] = SCHEMAS_185,
    [186] = SCHEMAS_186,
    [187] = SCHEMAS_187,
    [190] = SCHEMAS_190,
    [191] = SCHEMAS_191,
    [192] = SCHEMAS_192,
    [193] = SCHEMAS_193,
    [194] = SCHEMAS_194,
    [195] = SCHEMAS_195,
    [196] = SCHEMAS_196,
    [197] = SCHEMAS_197,
    [198] = SCHEMAS_198,
    [199] = SCHEMAS_199,
    [200] = SCHEMAS_200,
    [201] = SCHEMAS_201,
    [202] = SCHEMAS_202,
    [203] = SCHEMAS_203,
    [204] = SCHEMAS_204,
    [205] = SCHEMAS_205,
    [206] = SCHEMAS_206,
    [207] = SCHEMAS_207,
    [208] = SCHEMAS_208,
    [209] = SCHEMAS_209,
    [210] = SCHEMAS_210,
    [211] = SCHEMAS_211,
    [212] = SCHEMAS_212,
    [213] = SCHEMAS_213,
    [214] = SCHEMAS_214,
    [215] = SCHEMAS_215,
    [217] = SCHEMAS_217,
    [218] = SCHEMAS_218,
    [219] = SCHEMAS_219,
    [220] = SCHEMAS_220,
    [221] = SCHEMAS_221,
    [222] = SCHEMAS_222,
    [225] = SCHEMAS_225,
    [226] = SCHEMAS_226,
    [227] = SCHEMAS_227,
    [228] = SCHEMAS_228,
    [229] = SCHEMAS_229,
    [230] = SCHEMAS_230,
    [235] = SCHEMAS_235,
    [236] = SCHEMAS_236,
    [237] = SCHEMAS_237,
    [238] = SCHEMAS_238,
    [239] = SCHEMAS_239,
    [241] = SCHEMAS_241,
    [242] = SCHEMAS_242,
    [243] = SCHEMAS_243,
    [244] = SCHEMAS_244,
    [245] = SCHEMAS_245,
    [246] = SCHEMAS_246,
    [247] = SCHEMAS_247,
    [248] = SCHEMAS_248,
    [249] = SCHEMAS_249,
    [250] = SCHEMAS_250,
    [251] = SCHEMAS_251,
    [252] = SCHEMAS_252,
    [253] = SCHEMAS_253,
};

#endif

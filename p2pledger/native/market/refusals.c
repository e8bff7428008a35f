/* The names of rules; see refusals.h. */

#include "market/refusals.h"

void p2l_rule_add_span(struct p2l_rule *rule, struct p2l_span text)
{
    if (rule == nullptr)
        return;
    if (text.size > sizeof rule->text - rule->size) {
        rule->is_unwritable = 1;
        return;
    }
    memcpy(rule->text + rule->size, text.data, text.size);
    rule->size += text.size;
}

void p2l_rule_add(struct p2l_rule *rule, const char *text)
{
    p2l_rule_add_span(rule, (struct p2l_span){(const uint8_t *)text, strlen(text)});
}

int p2l_rule_begin(struct p2l_rule *rule, int reason, const char *text)
{
    if (rule != nullptr) {
        p2l_rule_clear(rule);
        rule->reason = reason;
    }
    p2l_rule_add(rule, text);
    return reason;
}

enum { DIGITS_MAX = 20, PRICE_DECIMALS = 8 };

/* Writes from the last digit on, with a point before the last `decimals`, and perhaps commas between thousands. */
static void add_decimal(struct p2l_rule *rule, uint64_t number, uint64_t decimals, int is_grouped)
{
    uint8_t text[2 * DIGITS_MAX];
    size_t at = sizeof text;
    if (rule == nullptr)
        return;
    if (decimals >= DIGITS_MAX) {
        rule->is_unwritable = 1;
        return;
    }
    for (uint64_t place = 0; number != 0 || place <= decimals; place++, number /= 10) {
        if (place > 0 && place == decimals)
            text[--at] = '.';
        else if (is_grouped && place > decimals && (place - decimals) % 3 == 0)
            text[--at] = ',';
        text[--at] = (uint8_t)('0' + number % 10);
    }
    p2l_rule_add_span(rule, (struct p2l_span){text + at, sizeof text - at});
}

void p2l_rule_add_number(struct p2l_rule *rule, uint64_t number)
{
    add_decimal(rule, number, 0, 0);
}

void p2l_rule_add_amount(struct p2l_rule *rule, uint64_t units, uint64_t decimals)
{
    add_decimal(rule, units, decimals, 1);
}

void p2l_rule_add_price(struct p2l_rule *rule, uint64_t price, uint64_t tick)
{
    uint64_t decimals = PRICE_DECIMALS;
    for (; decimals > 0 && price % 10 == 0 && tick % 10 == 0; decimals--) {
        price /= 10;
        tick /= 10;
    }
    add_decimal(rule, price, decimals, 0);
}

/* Capitals and digits, padded with zeros. */
static void add_code(struct p2l_rule *rule, const uint8_t *code, size_t size)
{
    if (rule == nullptr)
        return;
    while (size > 0 && code[size - 1] == 0)
        size--;
    rule->is_unwritable |= size == 0;
    for (size_t i = 0; i < size; i++)
        rule->is_unwritable |= !((code[i] >= 'A' && code[i] <= 'Z') || (code[i] >= '0' && code[i] <= '9'));
    p2l_rule_add_span(rule, (struct p2l_span){code, size});
}

void p2l_rule_add_register(struct p2l_rule *rule, const uint8_t code[4])
{
    add_code(rule, code, 4);
}

void p2l_rule_add_asset(struct p2l_rule *rule, const uint8_t asset[16])
{
    add_code(rule, asset, 12);
    p2l_rule_add(rule, "@");
    add_code(rule, asset + 12, 4);
}

int p2l_decline_leg(struct p2l_rule *rule, int reason, uint64_t index)
{
    p2l_rule_begin(rule, reason, "leg ");
    p2l_rule_add_number(rule, index);
    return 0;
}

int p2l_rule_begin_holders(struct p2l_rule *rule, int reason, const uint8_t asset[16])
{
    p2l_rule_begin(rule, reason, "holder rule of ");
    p2l_rule_add_asset(rule, asset);
    p2l_rule_add(rule, ": ");
    return reason;
}

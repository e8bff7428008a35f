/* Business days and times of a market: calendars.h. */

#include "market/calendars.h"

#include "allocator.h"
#include "messagepack.h"
#include "generated/numbers.h"

#include <stdlib.h>

enum { MINUTE_MS = 60000, DAY_MINUTES = 1440, DAY_MS = DAY_MINUTES * MINUTE_MS, LAST_ATTEMPT_MS = 15 * MINUTE_MS };
enum { NO_OFFSET = 1440, AS_ON_OTHER_DAYS = 1440, FIRST_WEEKDAY = 3 };

/* Reading ------------------------------------------------------------------------------------------------------- */

/* A list of numbers, or of arrays of `stride` numbers, behind those that were read before. */
static int read_days(struct p2l_reader *reader, size_t stride, uint64_t **free_numbers, struct p2l_days *days)
{
    uint64_t count;
    if (!p2l_read_array(reader, &count))
        return 0;
    *days = (struct p2l_days){*free_numbers, (size_t)count, stride};
    for (uint64_t i = 0; i < count; i++) {
        if (stride > 1 && !p2l_read_fields(reader, stride))
            return 0;
        for (size_t k = 0; k < stride; k++)
            if (!p2l_read_uint(reader, (*free_numbers)++))
                return 0;
    }
    return 1;
}

/* The closed days, without their reasons. */
static int read_closed_days(struct p2l_reader *reader, uint64_t *numbers, struct p2l_days *days)
{
    const uint8_t *reason;
    uint64_t count;
    if (!p2l_read_array(reader, &count))
        return 0;
    *days = (struct p2l_days){numbers, (size_t)count, 1};
    for (uint64_t i = 0; i < count; i++)
        if (!p2l_read_fields(reader, 2) || !p2l_read_uint(reader, &numbers[i]) ||
            !p2l_read_text(reader, 0, SIZE_MAX, &reason))
            return 0;
    return 1;
}

/* `calendar->numbers` has room for one number a byte of the row: no number takes less. */
static int read_calendar(struct p2l_span row, struct p2l_calendar *calendar)
{
    struct p2l_reader reader = p2l_reader_over(row);
    uint64_t *numbers = calendar->numbers, count, version;
    struct p2l_days weekend;
    const uint8_t *ignored;

    if (!p2l_read_array(&reader, &count) || !p2l_read_uint(&reader, &version) ||
        !((version == 1 && count == 11) || (version == 2 && count == 15) || (version == 3 && count == 16) ||
          (version == 4 && count == 17)) ||
        !p2l_read_bytes(&reader, 32, &ignored) || !p2l_read_text(&reader, 0, 16, &ignored) ||
        !p2l_read_uint(&reader, &calendar->version) || !p2l_read_uint(&reader, &calendar->utc_offset) ||
        !read_days(&reader, 1, &numbers, &weekend) || !read_days(&reader, 1, &numbers, &calendar->holidays) ||
        !p2l_read_uint(&reader, &calendar->opening_minute) || !p2l_read_uint(&reader, &calendar->cut_off_minute) ||
        !p2l_read_uint(&reader, &calendar->settlement_minute) || !p2l_read_uint(&reader, &calendar->late))
        return 0;
    for (size_t i = 0; i < weekend.count; i++)
        calendar->weekend |= 1U << (weekend.numbers[i] % 7);
    if (version != 1 && !(read_days(&reader, 1, &numbers, &calendar->working_days) &&
                          read_days(&reader, 3, &numbers, &calendar->half_days) &&
                          read_days(&reader, 2, &numbers, &calendar->offset_changes) &&
                          read_closed_days(&reader, numbers, &calendar->closed_days)))
        return 0;
    if (version >= 3 && reader.position != reader.end)
        calendar->real_time = row.data[reader.position++] == 0xc3;
    /* Row version 4 appends the cash tolerances, which only clients need. */
    return version == 4 || reader.position == reader.end;
}

/* The newest cycle, the mode and the times of its market's netting, which are the first fields of that row. */
static int read_netting(const struct p2l_state *state, struct p2l_calendar *calendar)
{
    uint8_t key[81] = {NETTING_MARKET};
    uint64_t minute;
    struct p2l_reader reader;
    struct p2l_span row;
    uint64_t fields, version;

    memcpy(key + 1, calendar->key, sizeof calendar->key);
    if (p2l_state_width(state, NETTING) != sizeof key || !p2l_state_get(state, NETTING, key, &row))
        return 1;
    reader = p2l_reader_over(row);
    /* Row version 2 appends `needs_currency`, which the core does not need. */
    if (!p2l_read_array(&reader, &fields) || !p2l_read_uint(&reader, &version) || (version != 1 && version != 2) ||
        fields != version + NETTING_MARKET_FIELDS || !p2l_read_uint(&reader, &calendar->cycle) ||
        !p2l_read_uint(&reader, &calendar->netting) || !p2l_read_array(&reader, &calendar->cycle_count) ||
        calendar->cycle_count > sizeof calendar->cycle_minutes / sizeof *calendar->cycle_minutes)
        return 0;
    for (size_t i = 0; i < calendar->cycle_count; i++) {
        if (!p2l_read_uint(&reader, &minute))
            return 0;
        calendar->cycle_minutes[i] = (uint16_t)minute;
    }
    return 1;
}

const struct p2l_calendar *p2l_calendar_find(struct p2l_calendars *calendars, const struct p2l_state *state,
                                             struct p2l_span name)
{
    static const struct p2l_calendar NO_CALENDAR = {.utc_offset = NO_OFFSET, .cut_off_minute = DAY_MINUTES};
    struct p2l_calendar *calendar;
    struct p2l_span row;
    uint8_t key[16] = {0};

    if (name.size == 0)
        return &NO_CALENDAR;
    if (name.size > sizeof key)
        return nullptr;
    memcpy(key, name.data, name.size);
    calendar = &calendars->known[(key[0] ^ key[name.size - 1] ^ name.size) % P2L_CALENDARS];
    if (calendar->numbers != nullptr && memcmp(calendar->key, key, sizeof key) == 0)
        return calendar;
    free(calendar->numbers);
    memset(calendar, 0, sizeof *calendar);
    if (!p2l_state_get(state, CALENDARS, key, &row))
        return nullptr;
    calendar->numbers = p2l_allocate(row.size * sizeof *calendar->numbers);
    if (calendar->numbers == nullptr)
        return nullptr;
    memcpy(calendar->key, key, sizeof key);
    if (read_calendar(row, calendar) && read_netting(state, calendar))
        return calendar;
    free(calendar->numbers);
    calendar->numbers = nullptr;
    return nullptr;
}

void p2l_calendars_free(struct p2l_calendars *calendars)
{
    for (size_t i = 0; i < P2L_CALENDARS; i++)
        free(calendars->known[i].numbers);
}

/* Days ---------------------------------------------------------------------------------------------------------- */

/* The numbers of a day in a list, or nullptr. */
static const uint64_t *find_day(const struct p2l_days *days, int64_t day)
{
    size_t low = 0, high = days->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        const uint64_t *numbers = days->numbers + middle * days->stride;
        if (numbers[0] == (uint64_t)day)
            return numbers;
        if (numbers[0] < (uint64_t)day)
            low = middle + 1;
        else
            high = middle;
    }
    return nullptr;
}

int p2l_calendar_is_closed(const struct p2l_calendar *calendar, int64_t day)
{
    return find_day(&calendar->closed_days, day) != nullptr;
}

static int is_business_day(const struct p2l_calendar *calendar, int64_t day)
{
    if ((calendar->weekend >> ((day + FIRST_WEEKDAY) % 7) & 1) && find_day(&calendar->working_days, day) == nullptr)
        return 0;
    return find_day(&calendar->holidays, day) == nullptr && !p2l_calendar_is_closed(calendar, day);
}

/* A week has a business day, and holidays end: so there is one. */
int64_t p2l_calendar_business_day_from(const struct p2l_calendar *calendar, int64_t day)
{
    while (!is_business_day(calendar, day))
        day++;
    return day;
}

/* Times --------------------------------------------------------------------------------------------------------- */

int64_t p2l_calendar_day_of(const struct p2l_calendar *calendar, uint64_t time_ms)
{
    const struct p2l_days *changes = &calendar->offset_changes;
    uint64_t offset = calendar->utc_offset;
    for (size_t i = 0; i < changes->count && time_ms >= changes->numbers[2 * i]; i++)
        offset = changes->numbers[2 * i + 1];
    /* A day more is never below 0, so that the division rounds down. */
    return ((int64_t)(time_ms / 1000) + (int64_t)offset * 60) / 86400 - 1;
}

/* When a minute of a local day begins: what skips it is the change of the clock, and of two times the first counts. */
static int64_t minute_ms(const struct p2l_calendar *calendar, int64_t day, uint64_t minute)
{
    const struct p2l_days *changes = &calendar->offset_changes;
    int64_t wall_ms = day * DAY_MS + (int64_t)(minute + NO_OFFSET) * MINUTE_MS;
    int64_t time_ms = wall_ms - (int64_t)calendar->utc_offset * MINUTE_MS;
    for (size_t i = 0; i < changes->count; i++) {
        uint64_t change_ms = changes->numbers[2 * i];
        if (time_ms < 0 || (uint64_t)time_ms < change_ms)
            break;
        time_ms = wall_ms - (int64_t)changes->numbers[2 * i + 1] * MINUTE_MS;
        if (time_ms < 0 || (uint64_t)time_ms < change_ms)
            return (int64_t)change_ms;
    }
    return time_ms > 0 ? time_ms : 0;
}

int64_t p2l_calendar_opening_ms(const struct p2l_calendar *calendar, int64_t day)
{
    return minute_ms(calendar, day, calendar->opening_minute);
}

/* The last ms of a day that is in time. */
int64_t p2l_calendar_cut_off_ms(const struct p2l_calendar *calendar, int64_t day)
{
    const uint64_t *half = find_day(&calendar->half_days, day);
    uint64_t minute = half != nullptr ? half[1] : calendar->cut_off_minute;
    return minute == DAY_MINUTES ? minute_ms(calendar, day, minute) - 1 : minute_ms(calendar, day, minute) + 999;
}

/* When what is due on a day is settled. */
static int64_t settlement_ms(const struct p2l_calendar *calendar, int64_t day)
{
    const uint64_t *half = find_day(&calendar->half_days, day);
    uint64_t minute = half != nullptr && half[2] != AS_ON_OTHER_DAYS ? half[2] : calendar->settlement_minute;
    if (half != nullptr && half[2] == AS_ON_OTHER_DAYS && minute >= half[1]) {
        /* as long before the cut-off as on other days, but not before the opening */
        int64_t before = (int64_t)calendar->cut_off_minute - (int64_t)minute, moved = (int64_t)half[1] - before;
        minute = moved > (int64_t)calendar->opening_minute ? (uint64_t)moved : calendar->opening_minute;
    }
    return minute_ms(calendar, day, minute);
}

int p2l_calendar_settlement_day(const struct p2l_calendar *calendar, int64_t day, uint64_t time_ms, int64_t *settles)
{
    int64_t today;
    *settles = day;
    if (!is_business_day(calendar, day))
        return 0;
    if ((int64_t)time_ms <= p2l_calendar_cut_off_ms(calendar, day))
        return 1;
    today = p2l_calendar_day_of(calendar, time_ms);
    *settles = p2l_calendar_business_day_from(calendar, (day > today ? day : today) + 1);
    return calendar->late == LATE_MOVE;
}

int64_t p2l_calendar_expiry_ms(const struct p2l_calendar *calendar, int64_t day)
{
    day = p2l_calendar_business_day_from(calendar, day);
    for (int i = 0; i < EXPIRY_BUSINESS_DAYS; i++)
        day = p2l_calendar_business_day_from(calendar, day + 1);
    return p2l_calendar_cut_off_ms(calendar, day);
}

/* The first close of a cycle from a time on, on a business day or the next, if that is before `latest_ms`. */
static int64_t next_cycle_ms(const struct p2l_calendar *calendar, int64_t day, int64_t time_ms, int64_t latest_ms)
{
    for (int turn = 0; turn < 2 && calendar->cycle_count != 0; turn++) {
        const uint64_t *half = find_day(&calendar->half_days, day);
        uint64_t cut_off = half != nullptr ? half[1] : calendar->cut_off_minute;
        for (size_t i = 0; i < calendar->cycle_count; i++) {
            uint64_t minute = calendar->cycle_minutes[i];
            int64_t close_ms = minute_ms(calendar, day, minute);
            if (calendar->opening_minute <= minute && minute < cut_off && close_ms >= time_ms)
                return close_ms < latest_ms ? close_ms : latest_ms;
        }
        day = p2l_calendar_business_day_from(calendar, day + 1);
    }
    return latest_ms;
}

int64_t p2l_calendar_gross_attempt_ms(const struct p2l_calendar *calendar, int64_t day, uint64_t time_ms, int is_ready)
{
    const int64_t now_ms = (int64_t)time_ms, today = p2l_calendar_day_of(calendar, time_ms);
    int64_t due_ms, left_ms;
    day = p2l_calendar_business_day_from(calendar, day > today ? day : today);
    if (now_ms > p2l_calendar_cut_off_ms(calendar, day))
        day = p2l_calendar_business_day_from(calendar, day + 1);
    if (calendar->real_time && is_ready) {
        due_ms = p2l_calendar_opening_ms(calendar, day);
        return due_ms > now_ms ? due_ms : now_ms;
    }
    if (now_ms <= (due_ms = settlement_ms(calendar, day)))
        return due_ms;
    left_ms = p2l_calendar_cut_off_ms(calendar, day) - now_ms;
    return now_ms + (left_ms > 2 * LAST_ATTEMPT_MS ? left_ms - LAST_ATTEMPT_MS : left_ms > 0 ? left_ms / 2 : 0);
}

int64_t p2l_calendar_first_attempt_ms(const struct p2l_calendar *calendar, int64_t day, uint64_t time_ms)
{
    int64_t today = p2l_calendar_day_of(calendar, time_ms), first;
    if (calendar->netting == NETTING_CASH) {
        int64_t opening_ms = p2l_calendar_opening_ms(calendar, day);
        return opening_ms > (int64_t)time_ms ? opening_ms : (int64_t)time_ms;
    }
    first = day = p2l_calendar_business_day_from(calendar, day > today ? day : today);
    while (settlement_ms(calendar, day) < (int64_t)time_ms)
        day = p2l_calendar_business_day_from(calendar, day + 1);
    return next_cycle_ms(calendar, first, (int64_t)time_ms, settlement_ms(calendar, day));
}

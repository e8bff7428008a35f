"""Corporate actions: coupons, dividends, redemptions and bond servicing."""

"""The exchange: order books and auctions whose match is the settlement."""

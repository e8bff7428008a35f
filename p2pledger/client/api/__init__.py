"""The client library: sessions, queries, transactions and drafts."""

"""Reports, exports, disclosures and offline checks, for supervisors and auditors."""

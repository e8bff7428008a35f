"""Public offerings and crowdfunding campaigns: funded subscriptions, their allotment, and release by milestones."""

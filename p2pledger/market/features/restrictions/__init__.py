"""Transfer restrictions: sales under first refusal and tag-along, and drag-alongs."""

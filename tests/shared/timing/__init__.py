"""Set clocks, wait for conditions, and interrupt a call at a chosen instruction."""

"""Virtual time for real programs (crates/testing/lockstep). `launch` starts a run; the other modules work inside one."""

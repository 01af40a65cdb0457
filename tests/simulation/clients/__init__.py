"""Small clients that cost little CPU and do not depend on real time, so that a seed replays them."""
